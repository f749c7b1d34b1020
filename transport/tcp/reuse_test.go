//go:build !race

// These handlers break the contract of Serve, and work only because their calls are far apart.
// Only time orders a handler's next use of its buffer after the copy, which the race detector reports.

package tcp_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/tcp"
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

// A throttledConn reads about 5 MB in a second.
type throttledConn struct{ net.Conn }

func (c throttledConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(time.Duration(n>>10) * 200 * time.Microsecond)
	return n, err
}

// Responses are copied as long as they would fit into the shares of their peers: half of MaxMemory
// for one peer, and three quarters for three.
func TestHandlerMayReuseItsBufferWithinTheSharesOfThePeers(t *testing.T) {
	const size = 16 << 10
	for peers, percent := range map[int]int{1: 50, 3: 75} {
		inBurstCluster(t, func(t *testing.T, c *burstCluster) {
			node := c.start("node", 0)
			var clients []*tcp.Transport
			for i := range peers {
				name, config := fmt.Sprint("client", i), burstLimits
				config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					conn, err := c.network.dial(ctx, addr)
					return throttledConn{conn}, err
				}
				client := c.join(name, c.network.attach(name, config))
				require.NoError(t, call(t, node, name))
				require.NoError(t, call(t, client, "node"))
				clients = append(clients, client)
			}
			buffer := make([]byte, size)
			node.Serve("reuse", func(_ context.Context, _ string, request []byte) ([]byte, error) {
				time.Sleep(time.Second)
				copy(buffer, request)
				return buffer, nil
			})
			var failed atomic.Int64
			var callers sync.WaitGroup
			for i := range int(burstLimits.MaxMemory) / size * percent / 100 {
				callers.Go(func() {
					request := fmt.Append(nil, i)
					response, err := clients[i%peers].Call(t.Context(), "node", "reuse", request)
					if err != nil || !bytes.HasPrefix(response, request) {
						failed.Add(1)
					}
				})
				time.Sleep(100 * time.Microsecond)
			}
			callers.Wait()
			assert.Zero(t, failed.Load(), "%d peers", peers)
		})
	}
}

func TestSlowClientsLeaveRoomForTheCopiesOfAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 250 << 10
		var network pipeNetwork
		c := newCluster(t, plain)
		start := func(name string, pause time.Duration) *tcp.Transport {
			config := tcp.Config{MaxMessage: 256 << 10, MaxMemory: 16 << 20, KeepAlive: time.Hour}
			config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := network.dial(ctx, addr)
				return pacedConn{conn, pause}, err
			}
			return c.join(name, network.attach(name, config))
		}
		node, member := start("node", 0), start("member", 10*time.Millisecond)
		require.NoError(t, call(t, node, "member"))
		fixed, buffer := make([]byte, size), make([]byte, size)
		node.Serve("fixed", func(context.Context, string, []byte) ([]byte, error) {
			time.Sleep(time.Millisecond)
			return fixed, nil
		})
		node.Serve("reuse", func(_ context.Context, _ string, request []byte) ([]byte, error) {
			time.Sleep(10 * time.Millisecond)
			copy(buffer, request)
			return buffer, nil
		})
		var callers sync.WaitGroup
		for i := range 5 {
			client := start(fmt.Sprint("client", i), time.Second)
			for range 32 {
				callers.Go(func() { _, _ = client.Call(t.Context(), "node", "fixed", nil) })
			}
			time.Sleep(10 * time.Millisecond)
		}
		for i := range 7 {
			callers.Go(func() {
				request := fmt.Append(nil, i)
				response, err := member.Call(t.Context(), "node", "reuse", request)
				assert.NoError(t, err)
				assert.True(t, bytes.HasPrefix(response, request))
			})
			time.Sleep(100 * time.Microsecond)
		}
		callers.Wait()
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
