package replicate_test

import (
	"testing"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

func TestNewNodesWaitForAPeerThatIsStarting(t *testing.T) {
	for _, test := range []struct {
		isStrict         bool
		opening, loading time.Duration
	}{{false, 500 * time.Millisecond, 0}, {false, 4900 * time.Millisecond, time.Minute}, {true, time.Minute, time.Minute}} {
		runSets(t, func(c sets) {
			c.config.StrictReady = test.isStrict
			c.startFromDisk("a")
			c.crash("a")
			config := c.config
			config.Transport, config.Storage = c.Restart("a", nil), slowLoad{c.disks["a"], test.loading}
			c.start("b", "c")
			started := make(chan *replicate.Store[set], 1)
			time.AfterFunc(test.opening, func() { started <- must(replicate.Start(crdt.NewORSet[string], config)) })
			defer func() { c.nodes["a"] = <-started }()
			c.NoError(c.nodes["b"].Ready(c.within(test.opening + test.loading + 200*time.Millisecond)))
			c.Equal([]string{"a"}, c.elements("b", "old"))
		})
	}
}

func TestSlowDiskDoesNotDelayTheRestartOfOtherNodes(t *testing.T) {
	runSets(t, func(c sets) {
		config := c.config
		config.Transport, config.Storage = c.Join("c"), slowLoad{raft.NewMemoryStorage(), time.Minute}
		started := make(chan *replicate.Store[set], 1)
		go func() { started <- must(replicate.Start(crdt.NewORSet[string], config)) }()
		defer func() { c.nodes["c"] = <-started }()
		c.startFromDisk("a")
		c.start("b")
		c.NoError(c.nodes["a"].Ready(c.within(200 * time.Millisecond)))
		c.NoError(c.nodes["b"].Ready(c.within(2 * time.Second)))
		c.Equal([]string{"a"}, c.elements("b", "old"))
	})
}

func TestListedNodeWithoutAStoreDelaysOnlyAColdStart(t *testing.T) {
	runSets(t, func(c sets) {
		c.Join("c")
		c.Join("d")
		c.start("a", "b")
		c.Error(c.nodes["a"].Ready(c.within(4900 * time.Millisecond)))
		c.NoError(c.nodes["a"].Ready(c.within(200 * time.Millisecond)))
		c.NoError(c.nodes["a"].SetPeers([]string{"b", "c", "d"}))
		c.NoError(c.nodes["a"].Ready(c.within(10 * time.Millisecond)))
	})
}

func TestServingNodeStaysReadyWhenItsFirstPeerIsDown(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.startFromDisk("a")
		c.NoError(c.nodes["a"].Ready(c.ctx))
		c.sleep(time.Minute)
		c.NoError(c.Join("b").Close())
		c.NoError(c.nodes["a"].SetPeers([]string{"a", "b"}))
		for range 20 {
			c.True(c.nodes["a"].Status().Ready)
			c.sleep(time.Second)
		}
	})
}

func TestMisspeltServiceIsNeverReady(t *testing.T) {
	for _, isStrict := range []bool{false, true} {
		runSets(t, func(c sets) {
			c.start("a", "b")
			c.config.Service, c.config.StrictReady = "tset", isStrict
			c.start("c")
			err := c.nodes["c"].Ready(c.within(time.Minute))
			c.ErrorIs(err, transport.ErrNoService)
			c.ErrorContains(err, `"a" runs no Store whose Config.Service is "tset"`)
		})
	}
}

func TestStrictNodeNeedsAllPeersOrOneThatIsReadyWithData(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.StrictReady = true
		c.startFromDisk("a")
		c.crash("a")
		c.start("b", "c")
		c.ErrorContains(c.nodes["b"].Ready(c.within(time.Minute)), `"a"`)
		c.start("a")
		c.NoError(c.nodes["b"].Ready(c.within(time.Second)))
		c.crash("a")
		c.crash("c")
		c.start("c")
		c.NoError(c.nodes["c"].Ready(c.within(100 * time.Millisecond)))
		c.Equal([]string{"a"}, c.elements("c", "old"))
	})
}

func TestStrictNodeIsNotReadyWithAnEmptyListOrAPlaceholder(t *testing.T) {
	for _, peers := range [][]string{nil, {"a"}} {
		runSets(t, func(c sets) {
			c.config.Peers, c.config.StrictReady = peers, true
			c.startFromDisk("a")
			c.ErrorContains(c.nodes["a"].Ready(c.within(time.Minute)), "call SetPeers")
			c.NoError(c.nodes["a"].SetPeers(nil))
			c.Error(c.nodes["a"].Ready(c.within(time.Minute)))
			c.setPeers("a")
			c.True(c.nodes["a"].Status().Ready)
		})
	}
}
