package pbft

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/sim"
)

func loneConfig(t testing.TB) Config {
	a, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	t.Cleanup(func() { a.Close() })
	return Config{Group: groupOf(4), Key: keyOf("a"), Transport: a, Storage: raft.NewMemoryStorage(), StateMachine: new(text)}
}

func TestFewerThanFourMembersAreRefused(t *testing.T) {
	for _, members := range []int{0, 1, 3, 32} {
		config := loneConfig(t)
		config.Group = groupOf(members)
		_, err := Start(config)
		require.ErrorContains(t, err, "4 to 31 members")
		require.ErrorIs(t, config.Group.Verify(nil, Receipt{}), ErrInvalid)
	}
}

func TestInvalidConfigNamesTheCause(t *testing.T) {
	for want, spoil := range map[string]func(*Config){
		"Group.Name":            func(c *Config) { c.Group.Name = "" },
		"key of another member": func(c *Config) { c.Group.Members["b"] = publicOf("c") },
		`Clients["ann"] is 0`:   func(c *Config) { c.Group.Clients["ann"] = nil },
		"private key has 0":     func(c *Config) { c.Key = nil },
		"neither in":            func(c *Config) { c.Key = keyOf("eve") },
		`that of member "a"`:    func(c *Config) { c.Key = keyOf("b") },
		"Config.Transport":      func(c *Config) { c.Transport = nil },
		"Config.Timeout":        func(c *Config) { c.Timeout = 5 },
		"DurableStateMachine":   func(c *Config) { c.StateMachine = struct{ raft.DurableStateMachine }{} },
		`node "a" of "test"`:    func(c *Config) { c.Storage.Identify(raft.Identity{Group: "test", Node: "a", Disk: 1}) },
		"must be empty":         func(c *Config) { c.Storage.Save(raft.Batch{Entries: []raft.Entry{{Index: 1}}}) },
	} {
		config := loneConfig(t)
		spoil(&config)
		_, err := Start(config)
		require.ErrorIs(t, err, ErrInvalid, want)
		require.ErrorContains(t, err, want)
	}
}

func TestSecondNodeOnOneTransportIsRefused(t *testing.T) {
	config := loneConfig(t)
	first, err := Start(config)
	require.NoError(t, err)
	second := config
	second.Storage = raft.NewMemoryStorage()
	_, err = Start(second)
	require.ErrorIs(t, err, ErrInvalid)
	require.ErrorContains(t, err, "pbft/test")
	identity, err := second.Storage.Identify(raft.Identity{})
	require.NoError(t, err)
	require.Zero(t, identity, "the storage is untouched")

	second.Group.Name = "other"
	other, err := Start(second)
	require.NoError(t, err)
	require.NoError(t, errors.Join(first.Close(), other.Close()))

	second.Group.Name = "test"
	_, err = Start(second)
	require.ErrorContains(t, err, "Config.Storage")
	first, err = Start(config)
	require.NoError(t, err, "Close and a failed Start free the name")
	require.NoError(t, first.Close())
}

func TestCrashedPrimaryCostsOneTimeout(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		c.crash("a")
		start := time.Now()
		c.propose(10, "x")
		c.InDelta(1, time.Since(start).Seconds(), 0.2)
		c.EqualValues(1, c.nodes["c"].Stats().ViewChanges)
	})
}

func TestLargestGroupWorksWithoutTenMembers(t *testing.T) {
	if os.Getenv("SIM_SEEDS") == "" {
		t.Skip("takes seconds; needs SIM_SEEDS")
	}
	simulate(t, setup{members: core.MaxMembers, checkpoints: 3}, func(c *cluster) {
		c.propose(3, "x")
		c.replaceDisk("z")
		c.ready("z")
		c.crash(c.names[:3]...)
		c.crash(c.names[10:17]...)
		start := time.Now()
		c.propose(1, "y")
		c.InDelta(1+2+4, time.Since(start).Seconds(), 0.5)
		c.expect("xxxy")
	})
}

func TestFrozenPrimaryIsReplaced(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		c.Pause("a")
		c.propose(1, "x")
		c.Resume("a")
		c.expect("x")
		c.Equal("b", c.nodes["a"].Status().Primary)
	})
}

func TestGroupWithoutAQuorumSaysWhy(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		c.propose(1, "x")
		c.crash("c", "d")
		_, err := c.ann.Propose(c.within(3*time.Second), []byte("y"))
		c.ErrorIs(err, ErrUncertain)
		c.ErrorIs(err, context.DeadlineExceeded)
		c.ErrorContains(err, "unreachable")
		_, err = c.ann.Propose(c.within(time.Second), []byte("never sent"))
		c.NotErrorIs(err, ErrUncertain)
		c.Contains(c.nodes["a"].Status().Problem, "needs the votes of 3 members")

		delete(c.disks, "d")
		c.start("d")
		c.ErrorContains(c.nodes["d"].Ready(c.within(time.Second)), `["c"] have not`)
		c.start("c")
		c.ready("c", "d")
		c.expect("xy")
		c.Empty(c.nodes["a"].Status().Problem)
	})
}

type brokenDisk struct {
	raft.Storage
	log, snapshots atomic.Bool
}

var errDisk = errors.New("disk full")

func (d *brokenDisk) Save(b raft.Batch) error {
	if d.log.Load() {
		return errDisk
	}
	return d.Storage.Save(b)
}

func (d *brokenDisk) CreateSnapshot(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	if d.snapshots.Load() {
		return nil, errDisk
	}
	return d.Storage.CreateSnapshot(info)
}

func TestVoteThatIsNotSavedIsNotSent(t *testing.T) {
	var disk brokenDisk
	s := setup{checkpoints: 2, configure: func(name string, config *Config) {
		if name == "b" {
			disk.Storage, config.Storage = config.Storage, &disk
		}
	}}
	s.taps = map[string]tap{"b": {send: func(_ string, m *core.Message) bool {
		if disk.log.Load() {
			t.Errorf("b has sent %+v", m.Statement)
		}
		return true
	}}}
	simulate(t, s, func(c *cluster) {
		disk.snapshots.Store(true)
		c.propose(2, "x")
		time.Sleep(time.Second)
		c.Contains(c.nodes["b"].Status().Problem, "disk full")
		c.True(c.nodes["b"].Status().Ready, "a failed snapshot does not stop the node")

		disk.log.Store(true)
		c.propose(1, "x")
		_, err := c.nodes["b"].Propose(c.within(time.Second), nil)
		c.ErrorIs(err, ErrFailed)
		c.ErrorIs(c.nodes["b"].Close(), errDisk)
		status, err := json.Marshal(c.nodes["b"].Status())
		c.NoError(err)
		c.Contains(string(status), `"Problem":"pbft: node failed: saving the log: disk full"`)
	})
}

// One copy of the command takes four time-outs, so repeated messages must not fill the links.
func TestLargeCommandOnSlowLinks(t *testing.T) {
	const size = 50_000
	simulate(t, setup{network: sim.Config{Faults: sim.Faults{Bandwidth: size / 4}}}, func(c *cluster) {
		_, err := c.ann.Propose(c.within(time.Minute), make([]byte, size))
		c.NoError(err)
		c.propose(1, "x")
	})
}
