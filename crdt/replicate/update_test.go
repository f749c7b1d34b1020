package replicate_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestUpdateThatCannotBeEncodedChangesNothing(t *testing.T) {
	type times = *crdt.ORSet[time.Time]
	runCluster(t, sim.Config{}, crdt.NewORSet[time.Time], func(c *cluster[times]) {
		c.start("a", "b")
		add := func(name string, at time.Time) error {
			return c.nodes["a"].Update(c.ctx, name, func(s times) { s.Add(at) })
		}
		c.NoError(add("old", time.Unix(1, 0).UTC()))
		before := c.encodings("a")
		for _, name := range []string{"old", "new"} {
			c.ErrorIs(add(name, time.Now().In(time.FixedZone("east", 3600))), crdt.ErrUnsupported)
		}
		c.Equal(before, c.encodings("a"))
		c.NoError(add("old", time.Unix(2, 0).UTC()))
		c.sleep(time.Second)
		c.requireEqualBytes("a", "b")
	})
}

func TestFailedUpdateChangesNothing(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.MaxValues, c.config.MaxValueBytes = 2, 1500
		c.start("a")
		a := c.nodes["a"]
		c.NoError(a.Update(c.ctx, "new", func(s set) { s.Remove("x") }))
		c.add("a", "cart", kilobytes(1)...)
		c.NoError(a.Delete(c.ctx, "deleted"))
		before := c.encodings("a")

		c.ErrorIs(a.View(c.ctx, "cart", adding("x")), replicate.ErrInvalid)
		c.Panics(func() { a.Update(c.ctx, "cart", func(s set) { s.Clear(); panic("bug") }) })
		c.ErrorContains(a.Update(c.ctx, "cart", adding(kilobytes(2)...)), "MaxValueBytes is 1500")
		c.ErrorIs(a.Update(c.ctx, "cart", adding(kilobytes(9)...)), replicate.ErrTooLarge)
		c.ErrorContains(a.Update(c.ctx, "third", adding("x")), "MaxValues is 2")
		c.ErrorIs(a.Delete(c.ctx, "third"), replicate.ErrTooLarge)
		c.ErrorIs(a.Update(c.within(0), "cart", adding("x")), context.DeadlineExceeded)
		for _, name := range []string{"", strings.Repeat("x", 256)} {
			c.ErrorIs(a.Update(c.ctx, name, adding("x")), replicate.ErrInvalid)
			c.ErrorIs(a.Delete(c.ctx, name), replicate.ErrInvalid)
		}
		c.Equal(before, c.encodings("a"))
	})
}

func TestValueAboveTheLimitCanShrink(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.MaxValueBytes = 1500
		c.start("a", "b", "c")
		for i, node := range c.config.Peers {
			c.add(node, "cart", kilobytes(3)[i])
		}
		c.sleep(time.Second)
		c.remove("a", "cart", kilobytes(1)[0])
		c.Len(c.elements("a", "cart"), 2)
	})
}

func TestSlowFunctionDelaysOnlyCallsWithItsName(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		c.NoError(c.nodes["a"].Update(c.ctx, "cart", func(s set) {
			c.ErrorIs(c.nodes["a"].View(c.within(time.Second), "cart", func(set) {}), context.DeadlineExceeded)
			c.add("a", "other", "x")
			c.add("b", "cart", "tea")
			c.NoError(c.nodes["b"].Wait(c.within(time.Second), 1))
			s.Add("milk")
		}))
		c.Equal([]string{"milk", "tea"}, c.elements("a", "cart"))

		c.NoError(c.nodes["a"].Update(c.ctx, "cart", func(s set) {
			c.NoError(c.nodes["a"].Delete(c.ctx, "cart"))
			s.Add("eggs")
		}))
		c.requireMissing("a", "cart")
	})
}

func TestConcurrentUpdatesAreAllKept(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		var writers sync.WaitGroup
		for w := range 8 {
			writers.Go(func() {
				for i := range 200 {
					c.add(c.config.Peers[w%2], "cart", fmt.Sprint(w, i))
				}
			})
		}
		writers.Wait()
		c.sleep(time.Second)
		c.Len(c.elements("a", "cart"), 1600)
		c.requireEqualBytes("a", "b")
	})
}

func TestCloseEndsAllCalls(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a")
		a := c.nodes["a"]
		errs := make(chan error, 2)
		go func() { errs <- a.Ready(c.ctx) }()
		go func() { errs <- a.Wait(c.ctx, 1) }()
		time.AfterFunc(time.Second, func() { a.Close() })
		c.Empty(slices.Collect(a.Changes(c.ctx)))
		for _, err := range []error{<-errs, <-errs, a.Update(c.ctx, "x", adding("x")), a.Delete(c.ctx, "x"), a.SetPeers(nil), a.Status().Err} {
			c.ErrorIs(err, replicate.ErrClosed)
		}
	})
}

func TestStartNamesEveryInvalidField(t *testing.T) {
	_, err := replicate.Start(crdt.NewGCounter, replicate.Config{
		Cluster: strings.Repeat("x", 101), Peers: []string{""}, MaxValues: -1, MaxValueBytes: 1, HistoryBytes: 1,
	})
	require.ErrorIs(t, err, replicate.ErrInvalid)
	for _, field := range []string{"Transport", "Service", "Cluster", "peers", "MaxValues", "MaxValueBytes", "HistoryBytes"} {
		require.ErrorContains(t, err, field)
	}
}

func TestMistakesAreRefused(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a")
		c.ErrorContains(c.nodes["a"].SetPeers([]string{"a", " b"}), `" b" begins or ends with white space`)
		c.Len(c.nodes["a"].Status().Peers, 2)
		_, err := replicate.Start(crdt.NewBoundedCounter, replicate.Config{Transport: c.Join("b"), Service: "seats"})
		c.ErrorIs(err, replicate.ErrInvalid)
	})
}

func TestSecondStoreOfAServiceIsRefused(t *testing.T) {
	runSets(t, func(c sets) {
		c.disks["a"] = raft.NewMemoryStorage()
		c.start("a")
		config := replicate.Config{Transport: c.Join("b"), Service: "test", Storage: c.disks["a"]}
		_, err := replicate.Start(c.newValue, config)
		c.ErrorContains(err, "Config.Storage belongs to")
		config.Storage = nil
		for range 2 { // a failed start and Close free the name
			first := must(replicate.Start(c.newValue, config))
			_, err := replicate.Start(crdt.NewGCounter, config)
			c.ErrorIs(err, replicate.ErrInvalid)
			c.ErrorContains(err, "Config.Service")
			c.NoError(first.Close())
		}
	})
}

func TestStatusShowsItsErrorsInJSON(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a")
		config := c.config
		config.Transport = c.Join("b")
		counters := must(replicate.Start(crdt.NewGCounter, config))
		c.add("a", "cart", "milk")
		c.sleep(20 * time.Second)
		c.NoError(counters.Close())
		var shown struct {
			Err         string
			Undecodable map[string]string
			Peers       []struct{ Err string }
		}
		c.NoError(json.Unmarshal(must(json.Marshal(counters.Status())), &shown))
		c.Equal("replicate: closed", shown.Err)
		c.Contains(shown.Undecodable["cart"], `from "a"`)
		c.Contains(shown.Peers[1].Err, `calling "c"`)
	})
}

func TestEveryChangeOfALargeValueIsKept(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		old := kilobytes(20)
		c.add("a", "cart", old...)
		c.NoError(c.nodes["a"].Update(c.ctx, "cart", func(s set) {
			s.Remove(old[0])
			s.Add("milk")
			s.Merge(crdt.NewORSet[string]("import").Add("tea"))
		}))
		c.NoError(c.nodes["a"].Wait(c.within(time.Second), 1))
		c.Equal(append(old[1:], "milk", "tea"), c.elements("b", "cart"))
		c.requireEqualBytes("a", "b")
	})
}
