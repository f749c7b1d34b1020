package tcp_test

import (
	"context"
	"fmt"
	"net"
	"slices"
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

// burstLimits lets 64 MiB of responses wait, which are 256 pages. A slow reader is not taken for
// a silent peer.
var burstLimits = tcp.Config{MaxMessage: len(page), MaxMemory: 16 << 20, KeepAlive: time.Hour}

var page = make([]byte, 256<<10)

// A burstCluster has nodes in virtual time. Each has the service "page", whose handler takes 5 ms.
type burstCluster struct {
	*cluster
	network pipeNetwork
	handled atomic.Int64
}

func inBurstCluster(t *testing.T, test func(t *testing.T, c *burstCluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, &burstCluster{cluster: newCluster(t, plain)}) })
}

// start starts a node that needs readDelay for each large read from a connection that it has dialled.
func (c *burstCluster) start(name string, readDelay time.Duration) *tcp.Transport {
	config := burstLimits
	config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := c.network.dial(ctx, addr)
		return pacedConn{conn, readDelay}, err
	}
	node := c.join(name, c.network.attach(name, config))
	node.Serve("page", c.servePage)
	return node
}

func (c *burstCluster) servePage(context.Context, string, []byte) ([]byte, error) {
	c.handled.Add(1)
	time.Sleep(5 * time.Millisecond)
	return page, nil
}

// burst starts n calls. Its result waits for them, and returns their errors.
func burst(ctx context.Context, n int, from *tcp.Transport, to, service string, request []byte) func() []error {
	results := make([]error, n)
	var callers sync.WaitGroup
	for i := range results {
		callers.Go(func() { _, results[i] = from.Call(ctx, to, service, request) })
	}
	return func() []error {
		callers.Wait()
		return slices.DeleteFunc(results, func(err error) bool { return err == nil })
	}
}

// stalledRead is longer than a response waits, and shorter than the StallTimeout.
const stalledRead = 10 * time.Second

func TestBurstWaitsWhileItsCallerReads(t *testing.T) {
	for _, readDelay := range []time.Duration{0, time.Millisecond, 1500 * time.Millisecond} {
		inBurstCluster(t, func(t *testing.T, c *burstCluster) {
			c.start("node", 0)
			client := c.start("client", readDelay)
			failures := burst(t.Context(), 256, client, "node", "page", nil)()
			require.Zero(t, len(failures), "reads take %v", readDelay)
		})
	}
}

func TestRequestsWaitWhileTheirCallerReads(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		c.start("node", 0)
		client := c.start("client", 10*time.Millisecond)
		var bursts []func() []error
		for range 100 {
			bursts = append(bursts, burst(t.Context(), 1, client, "node", "page", nil))
			time.Sleep(time.Millisecond)
		}
		start := time.Now()
		require.NoError(t, call(t, client, "node"))
		require.Zero(t, time.Since(start), "a service with small responses does not wait")
		for _, wait := range bursts {
			require.Empty(t, wait())
		}
	})
}

func TestBurstBeyondTheLimitLosesOnlyTheExcess(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		c.start("node", 0)
		client := c.start("client", time.Millisecond)
		failures := burst(t.Context(), 300, client, "node", "page", nil)()
		require.NotEmpty(t, failures)
		require.LessOrEqual(t, len(failures), 300-256)
		require.ErrorIs(t, failures[0], transport.ErrUnreachable)
		require.ErrorContains(t, failures[0], "MaxMemory")
	})
}

func TestRequestsBehindABacklogDoNotStartTogether(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		c.start("node", 0)
		client := c.start("client", 10*time.Millisecond)
		first := burst(t.Context(), 50, client, "node", "page", nil)
		time.Sleep(10 * time.Millisecond)
		require.Empty(t, burst(t.Context(), 600, client, "node", "page", nil)())
		require.Empty(t, first())
	})
}

func TestHandlersThatWaitForEachOtherStartBehindABacklog(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		const calls = 200
		node, client := c.start("node", 0), c.start("client", time.Millisecond)
		var running sync.WaitGroup
		running.Add(calls)
		node.Serve("page", func(ctx context.Context, from string, request []byte) ([]byte, error) {
			if len(request) == 0 {
				return c.servePage(ctx, from, request)
			}
			running.Done()
			running.Wait()
			return nil, nil
		})
		first := burst(t.Context(), 50, client, "node", "page", nil)
		time.Sleep(6 * time.Millisecond)
		require.Empty(t, burst(t.Context(), calls, client, "node", "page", []byte("wait"))())
		require.Empty(t, first())
	})
}

func TestBurstsInBothDirectionsWithHandlersThatCallBack(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		a, b := c.start("a", time.Millisecond), c.start("b", time.Millisecond)
		for _, node := range []*tcp.Transport{a, b} {
			node.Serve("back", func(ctx context.Context, from string, _ []byte) ([]byte, error) {
				return node.Call(ctx, from, "page", nil)
			})
		}
		fromA := burst(t.Context(), 120, a, "b", "back", nil)
		require.Empty(t, burst(t.Context(), 120, b, "a", "back", nil)())
		require.Empty(t, fromA())
	})
}

func TestBurstsOfManyPeers(t *testing.T) {
	for name, kind := range map[string]struct {
		toHub   bool
		service string
		request []byte
	}{
		"responses from one node": {true, "page", nil},
		"responses to one node":   {false, "page", nil},
		"requests from one node":  {false, "echo", page},
		"requests to one node":    {true, "page", page},
	} {
		t.Run(name, func(t *testing.T) {
			inBurstCluster(t, func(t *testing.T, c *burstCluster) {
				hub := c.start("hub", time.Millisecond)
				var bursts []func() []error
				for i := range 70 {
					from, to := hub, c.start(fmt.Sprint("peer-", i), time.Millisecond)
					if kind.toHub {
						from, to = to, from
					}
					bursts = append(bursts, burst(t.Context(), 2, from, to.Local(), kind.service, kind.request))
				}
				for _, wait := range bursts {
					assert.Empty(t, wait())
				}
			})
		})
	}
}

func TestBacklogDelaysNeitherMessagesNorOtherPeers(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		node, stalled, other := c.start("node", 0), c.start("stalled", stalledRead), c.start("other", 0)
		heartbeats := make(chan struct{})
		stalled.Receive("heartbeat", func(string, []byte) { heartbeats <- struct{}{} })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		burst(ctx, 300, stalled, "node", "page", nil)
		time.Sleep(time.Second)

		start := time.Now()
		require.NoError(t, node.Send("stalled", "heartbeat", nil))
		<-heartbeats
		// The peer has used up the share of a client, but the heartbeat has made it a member.
		require.NoError(t, call(t, stalled, "node"))
		require.Empty(t, burst(ctx, 24, other, "node", "page", nil)())
		require.Equal(t, 5*time.Millisecond, time.Since(start), "the time of the handler")
	})
}

func TestRequestOfACallerThatDoesNotReadIsRefused(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		c.start("node", 0)
		client := c.start("client", stalledRead)
		first := burst(t.Context(), 50, client, "node", "page", nil)
		time.Sleep(time.Second)
		for _, limit := range []time.Duration{3250 * time.Millisecond, 0} {
			start := time.Now()
			_, err := client.Call(t.Context(), "node", "page", nil)
			require.ErrorIs(t, err, transport.ErrOverflow)
			require.ErrorContains(t, err, "MaxMemory")
			require.LessOrEqual(t, time.Since(start), limit)
		}
		require.EqualValues(t, 50, c.handled.Load())

		require.NotEmpty(t, first())
		require.Empty(t, burst(t.Context(), 1, client, "node", "page", nil)(), "the caller has read everything")
	})
}

func TestCallerLearnsThatAStopHasDroppedItsResponse(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		node, client := c.start("node", 0), c.start("client", time.Second)
		stop := node.Serve("page", c.servePage)
		wait := burst(t.Context(), 50, client, "node", "page", nil)
		time.Sleep(time.Second)
		stop()
		failures := wait()
		require.NotEmpty(t, failures)
		require.ErrorContains(t, failures[0], "the handler has run")
	})
}

func TestStopWaitsForResponsesThatAreWanted(t *testing.T) {
	for name, kind := range map[string]struct {
		readDelay time.Duration
		end       func(node, client *tcp.Transport, cancel func())
		limit     time.Duration
		failures  int // at most
	}{
		"the caller reads":         {time.Millisecond, func(_, _ *tcp.Transport, _ func()) {}, time.Second, 0},
		"the caller reads slowly":  {time.Second, func(_, _ *tcp.Transport, _ func()) {}, 4 * time.Second, 100},
		"the caller does not read": {stalledRead, func(_, _ *tcp.Transport, _ func()) {}, 4 * time.Second, 100},
		"the caller gives up":      {stalledRead, func(_, _ *tcp.Transport, cancel func()) { cancel() }, 0, 100},
		"the caller closes":        {time.Second, func(_, client *tcp.Transport, _ func()) { client.Close() }, time.Second, 100},
		"the node closes":          {stalledRead, func(node, _ *tcp.Transport, _ func()) { node.Close() }, 250 * time.Millisecond, 100},
	} {
		t.Run(name, func(t *testing.T) {
			inBurstCluster(t, func(t *testing.T, c *burstCluster) {
				node, client := c.start("node", 0), c.start("client", kind.readDelay)
				stop := node.Serve("page", c.servePage)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				wait := burst(ctx, 100, client, "node", "page", nil)
				time.Sleep(20 * time.Millisecond)

				start := time.Now()
				kind.end(node, client, cancel)
				stop()
				require.LessOrEqual(t, time.Since(start), kind.limit)
				require.NoError(t, node.Close())
				require.LessOrEqual(t, len(wait()), kind.failures)
				require.Zero(t, node.Stats().Memory)
			})
		})
	}
}

func TestResponsesWithinTheShareOutlastAPause(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		c.start("node", 0)
		client := c.start("client", stalledRead)
		require.Empty(t, burst(t.Context(), 14, client, "node", "page", nil)())
	})
}

func TestResponsesWithinTheShareOutlastAStop(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		node, client := c.start("node", 0), c.start("client", time.Second)
		stop := node.Serve("page", c.servePage)
		wait := burst(t.Context(), 14, client, "node", "page", nil)
		time.Sleep(10 * time.Millisecond)
		stop()
		require.Empty(t, wait())
	})
}

func TestResponsesWithinTheShareOutlastAClose(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		node, client := c.start("node", 0), c.start("client", time.Millisecond)
		wait := burst(t.Context(), 14, client, "node", "page", nil)
		time.Sleep(5500 * time.Microsecond)
		node.Close()
		require.Empty(t, wait())
	})
}

func TestSmallCallsHaveRoomBesideAFullMaxQueue(t *testing.T) {
	const largestSmall = 32 << 10
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		a := c.join("a", c.network.attach("a", tcp.Config{}))
		b := c.join("b", c.network.attach("b", tcp.Config{}))
		release := make(chan struct{})
		b.Serve("hold", func(context.Context, string, []byte) ([]byte, error) {
			<-release
			return nil, nil
		})
		var holding sync.WaitGroup
		defer holding.Wait()
		defer close(release)
		hold := func(calls, size int) {
			for range calls {
				holding.Go(func() {
					_, err := a.Call(t.Context(), "b", "hold", make([]byte, size))
					assert.NoError(t, err)
				})
				synctest.Wait()
			}
		}
		send := func(size int) error {
			_, err := a.Call(t.Context(), "b", "echo", make([]byte, size))
			return err
		}

		hold(16, 1<<20)
		require.NoError(t, send(10))
		require.ErrorIs(t, send(largestSmall+1), transport.ErrOverflow)
		hold(2, largestSmall)
		require.ErrorIs(t, send(10), transport.ErrOverflow)
	})
}
