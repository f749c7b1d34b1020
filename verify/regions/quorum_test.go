package regions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/tcp"
	"github.com/parley-go/parley/vclock"
)

type quorumNode interface {
	Ready(context.Context) error
	Status() quorum.Status
	Close() error
}

func quorumNodes[N quorumNode](c *cell, start func(quorum.Config) (N, error), clients ...string) (nodes []N) {
	for _, name := range slices.Concat(names, clients) {
		n := must(start(quorum.Config{Transport: c.join(name), Ring: threeOwners(), Storage: quorum.NewMemory(), Logger: c.logger()}))
		c.closeLater(n.Close)
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		c.setUp(n.Ready)
	}
	pause(5 * time.Second)
	c.watch(200*ms, func() {
		for _, n := range nodes[:3] {
			s := n.Status()
			for _, p := range s.Peers {
				if err := errors.Join(s.Err, p.Err); err != nil || !p.Reachable {
					c.fault("alarm", fmt.Sprint(err))
				}
			}
		}
	})
	return nodes
}

func storePut(c *cell) operation {
	s := quorumNodes(c, quorum.Start)[0]
	return func(ctx context.Context, i int) error {
		return errOf(s.Put(ctx, fmt.Sprint(i), c.body(i), quorum.Version{}))
	}
}

func storeGet(c *cell) operation {
	stores := quorumNodes(c, quorum.Start, "client")
	c.setUp(func(ctx context.Context) error { return errOf(stores[0].Put(ctx, "k", c.body(0), quorum.Version{})) })
	pause(3 * time.Second)
	return func(ctx context.Context, _ int) error {
		v, err := stores[3].Get(ctx, "k")
		value, _ := v.Newest()
		return c.whole(value, err)
	}
}

func siblingsPut(c *cell) operation {
	s := quorumNodes(c, quorum.StartSiblings)[0]
	return func(ctx context.Context, i int) error { return s.Put(ctx, fmt.Sprint(i), c.body(i), vclock.Clock{}) }
}

func siblingsGet(c *cell) operation {
	s := quorumNodes(c, quorum.StartSiblings)[0]
	number := byte(0)
	for sibling := range slices.Chunk(c.body(0), quorum.MaxValue) {
		number++
		sibling[0] = number
		c.setUp(func(ctx context.Context) error { return s.Put(ctx, "k", sibling, vclock.Clock{}) })
	}
	pause(3 * time.Second)
	return func(ctx context.Context, _ int) error {
		values, _, err := s.Get(ctx, "k")
		return c.whole(slices.Concat(values...), err)
	}
}

// The usual load takes two thirds of the link. It resumes when all calls of the burst have returned.
func TestWritesWorkAgainAfterABurst(t *testing.T) {
	onNetwork(t, link{70 * ms, 10}, func(t *testing.T, w *network) {
		var store *quorum.Store
		for _, name := range names {
			store = w.startStore(w.join(name))
		}
		w.setUp(store.Ready)
		pause(5 * time.Second)
		var keys atomic.Int64
		put := func(ctx context.Context) error {
			return errOf(store.Put(ctx, fmt.Sprint(keys.Add(1)), make([]byte, 60_000), quorum.Version{}))
		}
		require.Zero(t, failuresAtRate(42, 14, put), "before the burst")
		require.NotZero(t, failuresAtRate(200, 200, put), "in the burst")
		require.LessOrEqual(t, failuresAtRate(140, 14, put), 35, "after the burst")
	})
}

func (w *network) startStore(tr *tcp.Transport) *quorum.Store {
	s := must(quorum.Start(quorum.Config{Transport: tr, Ring: threeOwners(), Storage: quorum.NewMemory()}))
	w.closeLater(s.Close)
	return s
}

// failuresAtRate starts operations at a steady rate, and counts those that do not succeed within 2 s.
func failuresAtRate(count, perSecond int, op func(context.Context) error) int {
	var running sync.WaitGroup
	var failed atomic.Int64
	for range count {
		running.Go(func() {
			if within(2*time.Second, op) != nil {
				failed.Add(1)
			}
		})
		pause(time.Second / time.Duration(perSecond))
	}
	running.Wait()
	return int(failed.Load())
}
