package tcp_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/tcp"
)

// A narrowPair has two nodes in virtual time. Each connection that a dials carries 100 kB a second
// in each direction.
type narrowPair struct {
	a, b  *tcp.Transport
	bytes atomic.Int64 // in both directions
}

func onNarrowLink(t *testing.T, test func(t *testing.T, p *narrowPair)) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		c, p := newCluster(t, plain), &narrowPair{}
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := network.dial(ctx, addr)
			return narrowConn{conn, &p.bytes}, err
		}
		p.a = c.join("a", network.attach("a", tcp.Config{Dial: dial}))
		p.b = c.join("b", network.attach("b", tcp.Config{}))
		require.NoError(t, call(t, p.a, "b"))
		test(t, p)
	})
}

type narrowConn struct {
	net.Conn
	bytes *atomic.Int64
}

const narrowPiece = 10_000

func (c narrowConn) carry(n int) {
	c.bytes.Add(int64(n))
	time.Sleep(time.Duration(n) * 10 * time.Microsecond)
}

func (c narrowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), narrowPiece)])
	c.carry(n)
	return n, err
}

func (c narrowConn) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		n := min(len(b)-written, narrowPiece)
		c.carry(n)
		n, err = c.Conn.Write(b[written : written+n])
		written += n
	}
	return written, err
}

func TestOneEndOfAnIdleStreamPings(t *testing.T) {
	onNarrowLink(t, func(t *testing.T, p *narrowPair) {
		time.Sleep(2 * time.Second)
		require.NotZero(t, peerStats(p.a, "b").RTT)
		require.NotZero(t, peerStats(p.b, "a").RTT)
		p.bytes.Store(0)
		time.Sleep(time.Minute)
		const pingAndPong, ofDialler, samples = 2 * 17, 48, 3
		require.EqualValues(t, pingAndPong*(ofDialler+samples), p.bytes.Load())
	})
}

// The pings wait behind the request for 10 s, and then the pongs wait behind the response.
func TestLongTransfersKeepTheirConnection(t *testing.T) {
	onNarrowLink(t, func(t *testing.T, p *narrowPair) {
		_, err := p.a.Call(t.Context(), "b", "echo", make([]byte, 1e6))
		require.NoError(t, err)
	})
}

// Each burst would fill the link for a minute.
func TestCancelledCallsLeaveTheQueues(t *testing.T) {
	for name, size := range map[string]struct{ request, response int }{
		"small requests": {20_000, 0}, "large requests": {60_000, 0},
		"small responses": {0, 20_000}, "large responses": {0, 60_000},
	} {
		t.Run(name, func(t *testing.T) {
			onNarrowLink(t, func(t *testing.T, p *narrowPair) {
				request, response := make([]byte, size.request), make([]byte, size.response)
				p.b.Serve("s", func(context.Context, string, []byte) ([]byte, error) { return response, nil })
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				require.NotEmpty(t, burst(ctx, 6e6/(size.request+size.response), p.a, "b", "s", request)())

				began := time.Now()
				_, err := p.a.Call(t.Context(), "b", "s", request)
				require.NoError(t, err)
				require.Less(t, time.Since(began), 2*time.Second)
				synctest.Wait()
				require.Zero(t, p.a.Stats().Memory+p.b.Stats().Memory)
			})
		})
	}
}

func TestCancellationDoesNotWaitBehindLargeBodies(t *testing.T) {
	onNarrowLink(t, func(t *testing.T, p *narrowPair) {
		ctx, cancel := context.WithCancel(t.Context())
		delay := make(chan time.Duration)
		p.b.Serve("s", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			began := time.Now()
			assert.NoError(t, p.a.Send("b", "other", make([]byte, 1e6)))
			cancel()
			<-ctx.Done()
			delay <- time.Since(began)
			return nil, nil
		})
		_, err := p.a.Call(ctx, "b", "s", make([]byte, 60_000))
		require.ErrorIs(t, err, context.Canceled)
		require.Less(t, <-delay, time.Second)
	})
}
