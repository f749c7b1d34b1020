//go:build !race

// Only time orders a handler's next use of its buffer after the copy, which the race detector reports.

package tcp_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// reuseBuffer makes n calls, 0.1 ms apart, to a handler that takes some time and then responds
// from the same buffer as before. It counts the calls that fail, and those with a wrong response.
func reuseBuffer(t *testing.T, n int, handlerTime time.Duration) (failed, wrong int64) {
	c := &burstCluster{cluster: newCluster(t, plain)}
	node, client := c.start("node", 0), c.start("client", 10*time.Millisecond)
	buffer := make([]byte, len(page))
	node.Serve("page", func(_ context.Context, _ string, request []byte) ([]byte, error) {
		time.Sleep(handlerTime)
		copy(buffer, request)
		return buffer, nil
	})
	var failures, mistakes atomic.Int64
	var callers sync.WaitGroup
	for i := range n {
		callers.Go(func() {
			response, err := client.Call(t.Context(), "node", "page", []byte{byte(i)})
			if err != nil {
				failures.Add(1)
			} else if response[0] != byte(i) {
				mistakes.Add(1)
			}
		})
		time.Sleep(100 * time.Microsecond)
	}
	callers.Wait()
	return failures.Load(), mistakes.Load()
}

func TestHandlerMayReuseTheBufferOfAResponseThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed, wrong := reuseBuffer(t, 14, 0)
		require.Zero(t, wrong)
		require.Zero(t, failed)
	})
}

func TestReusedBufferGivesNoWrongResponseInALargeBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, wrong := reuseBuffer(t, 100, time.Second)
		require.Zero(t, wrong)
	})
}

// A gatedConn reads no large body until its gate is closed.
type gatedConn struct {
	net.Conn
	gate <-chan struct{}
}

func (c gatedConn) Read(b []byte) (int, error) {
	if len(b) > 64<<10 {
		<-c.gate
	}
	return c.Conn.Read(b)
}

func TestBufferThatChangesWhileItIsQueuedGivesNoWrongResponse(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		gate := make(chan struct{})
		config := burstLimits
		config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := c.network.dial(ctx, addr)
			return gatedConn{conn, gate}, err
		}
		node, client := c.start("node", 0), c.join("client", c.network.attach("client", config))
		buffer := make([]byte, len(page))
		node.Serve("page", func(context.Context, string, []byte) ([]byte, error) {
			time.Sleep(time.Millisecond)
			return buffer, nil
		})
		const calls = 200
		var ended, wrong atomic.Int64
		var callers sync.WaitGroup
		for range calls {
			callers.Go(func() {
				defer ended.Add(1)
				if response, err := client.Call(t.Context(), "node", "page", nil); err == nil && response[0] != 0 {
					wrong.Add(1)
				}
			})
		}
		time.Sleep(100 * time.Millisecond) // all handlers have returned
		close(gate)
		// The loop has a bound, because virtual time stands still while it runs.
		for i := 0; i < 1e9 && ended.Load() < calls; i++ {
			buffer[0] ^= 1
		}
		callers.Wait()
		require.Zero(t, wrong.Load())
	})
}
