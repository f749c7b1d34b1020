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

// A withoutClocks is a Transport whose peers do not know the request for their clocks while old is set.
type withoutClocks struct {
	transport.Transport
	old, fellBack *atomic.Bool
}

func (w withoutClocks) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	const getClock, unknown = 16, 100
	if request[0] == 2 {
		w.fellBack.Store(true)
	}
	if w.old.Load() && request[1] == getClock {
		request = slices.Clone(request)
		request[1] = unknown
	}
	return w.Transport.Call(ctx, to, service, request)
}

func TestClockOfAPeerThatRefusesTheRequestIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var old, fellBack atomic.Bool
		c := newCluster(t, quorum.Config{RepairInterval: time.Second}, abc...)
		c.wrap = func(tr transport.Transport) transport.Transport { return withoutClocks{tr, &old, &fellBack} }
		c.startAll(abc...)
		for _, refuses := range []bool{false, true, false} { // a rollback, and the next upgrade
			old.Store(refuses)
			time.Sleep(10 * time.Second)
			peer := c.stores["a"].Status().Peers[0]
			require.True(t, peer.Reachable)
			require.Equal(t, !refuses, peer.ClockKnown)
		}
		require.False(t, fellBack.Load(), "the refusal is no sign of release 2")
	})
}
