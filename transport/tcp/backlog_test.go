package tcp_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

// A pacedConn takes some time for each read of a large body.
type pacedConn struct {
	net.Conn
	delay time.Duration
}

func (c pacedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 32<<10 {
		time.Sleep(c.delay)
	}
	return n, err
}

// joinPacedClient returns a client whose share of the memory has room for about 22 pages.
func joinPacedClient(t *testing.T, readDelay, handlerTime time.Duration) (client *tcp.Transport, handled *atomic.Int64) {
	var network pipeNetwork
	c := newCluster(t, plain)
	node := c.join("node", network.attach("node", tcp.Config{MaxMessage: 256 << 10, MaxMemory: 16 << 20}))
	page, handled := make([]byte, 256<<10), new(atomic.Int64)
	node.Serve("page", func(context.Context, string, []byte) ([]byte, error) {
		handled.Add(1)
		time.Sleep(handlerTime)
		return page, nil
	})
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := network.dial(ctx, addr)
		return pacedConn{conn, readDelay}, err
	}
	return c.join("client", network.attach("client", tcp.Config{Dial: dial})), handled
}

func TestRequestsWaitWhileTheirCallerReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := joinPacedClient(t, 10*time.Millisecond, 5*time.Millisecond)
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				_, err := client.Call(t.Context(), "node", "page", nil)
				assert.NoError(t, err)
			})
			time.Sleep(time.Millisecond)
		}
		start := time.Now()
		_, err := client.Call(t.Context(), "node", "echo", nil)
		require.NoError(t, err)
		require.Zero(t, time.Since(start), "a service with small responses does not wait")
		callers.Wait()
	})
}

func TestRequestOfACallerThatReadsSlowlyIsRefusedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, handled := joinPacedClient(t, time.Second, 0)
		var callers sync.WaitGroup
		for range 18 {
			callers.Go(func() { _, _ = client.Call(t.Context(), "node", "page", nil) })
			synctest.Wait()
		}
		start, before := time.Now(), handled.Load()
		_, err := client.Call(t.Context(), "node", "page", nil)
		require.ErrorIs(t, err, transport.ErrOverflow)
		require.ErrorContains(t, err, "MaxMemory")
		require.LessOrEqual(t, time.Since(start), 500*time.Millisecond)
		require.Equal(t, before, handled.Load())
		callers.Wait()
	})
}
