package quorum_test

import (
	"context"
	"sync/atomic"
	"testing"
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
