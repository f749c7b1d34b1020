package quorum_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
)

// A format2Only is a Transport whose node knows no later format while old is set.
type format2Only struct {
	transport.Transport
	old     *atomic.Bool
	refused *atomic.Int64
}

func (f format2Only) Unwrap() transport.Transport { return f.Transport }

func (f format2Only) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	if f.old.Load() && request[0] > 2 {
		f.refused.Add(1)
		return nil, &transport.RemoteError{Node: to, Service: service}
	}
	return f.Transport.Call(ctx, to, service, request)
}

func TestNodesFallBackToFormat2(t *testing.T) {
	simulate(t, siblings(quorum.Config{}), func(t *testing.T, c *world) {
		var old atomic.Bool
		var refused atomic.Int64
		old.Store(true)
		c.wrap = func(tr transport.Transport) transport.Transport { return format2Only{tr, &old, &refused} }
		c.startWith(nil, abc...)
		c.join("d")
		before, seen := refused.Load(), nothingSeen
		for i := range 20 {
			require.NoError(t, c.putCart("d", key(i), seen))
			seen = c.requireCart("d", key(i))
		}
		require.Less(t, refused.Load()-before, int64(20), "only requests for reports try the new format")
		c.reconfigure("a", 1, "b", "c", "d")
		old.Store(false)
		c.wait(3 * time.Second)
		c.requireCart("d", key(19))
		require.Equal(t, c.nodes["b"].Status().Cluster, c.nodes["d"].Status().Cluster)
	})
}

// A release3 makes peers refuse the requests that release 3 does not know, while old is set.
type release3 struct {
	old, fellBack atomic.Bool
	refused       atomic.Int64
}

func (r *release3) wrap(tr transport.Transport) transport.Transport { return toRelease3{tr, r} }

type toRelease3 struct {
	transport.Transport
	*release3
}

func (r toRelease3) Unwrap() transport.Transport { return r.Transport }

func (r toRelease3) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	const unknownKind = 100
	if request[0] == 2 {
		r.fellBack.Store(true)
	}
	if r.old.Load() && !quorum.KnownToRelease3(request) {
		r.refused.Add(1)
		request = slices.Clone(request)
		request[1] = unknownKind
	}
	return r.Transport.Call(ctx, to, service, request)
}

func TestReadsAndWritesGoOnWhenPeersGoBackToRelease3(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		var peers release3
		c.wrap = peers.wrap
		c.startWith(c.storages, abc...)
		c.wait(time.Second)
		refusedDuringWork := func(value string) int64 {
			before := peers.refused.Load()
			c.putKeys("a", value)
			c.requireKeys("a", value)
			c.putAndGetAtOnce(20, func(int) string { return value }) // in batches
			return peers.refused.Load() - before
		}

		peers.old.Store(true)
		require.Greater(t, refusedDuringWork("first"), int64(30), "a has not noticed the rollback yet")
		c.wait(10 * time.Second)
		require.LessOrEqual(t, refusedDuringWork("second"), int64(6), "each node asks its two peers only for their clocks")
		require.False(t, peers.fellBack.Load(), "the refusal is no sign of release 2")

		peers.old.Store(false)
		c.wait(10 * time.Second)
		require.Zero(t, c.diskReads(func() { c.putKeys("a", "third") }), "after the next upgrade, the index answers again")
	})
}

func TestClockOfAPeerThatRefusesTheRequestIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var peers release3
		c := newCluster(t, quorum.Config{RepairInterval: time.Second}, abc...)
		c.wrap = peers.wrap
		c.startAll(abc...)
		for _, refuses := range []bool{false, true, false} { // a rollback, and the next upgrade
			peers.old.Store(refuses)
			time.Sleep(10 * time.Second)
			peer := c.stores["a"].Status().Peers[0]
			require.True(t, peer.Reachable)
			require.Equal(t, !refuses, peer.ClockKnown)
		}
		require.False(t, peers.fellBack.Load(), "the refusal is no sign of release 2")
	})
}
