package tcp_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

// Packets are lost without an error. Both sides notice it within KeepAlive.
func TestSilentPeerIsNoticed(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		const keepAlive = 400 * time.Millisecond
		a := c.join("a", tcp.Config{KeepAlive: keepAlive})
		b := c.join("b", tcp.Config{KeepAlive: keepAlive})
		p := newProxy(t, b.Addr().String())
		c.setAddress("b", p.addr())
		started, ended := make(chan struct{}), make(chan error, 1)
		b.Serve("wait", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			close(started)
			<-ctx.Done()
			ended <- context.Cause(ctx)
			return nil, nil
		})
		result := make(chan error, 1)
		go func() {
			_, err := a.Call(t.Context(), "b", "wait", nil)
			result <- err
		}()
		<-started
		p.freeze()
		start := time.Now()
		require.ErrorIs(t, <-result, transport.ErrUnreachable)
		require.Less(t, time.Since(start), 10*time.Second, "TCP itself would need minutes")
		require.ErrorIs(t, <-ended, transport.ErrUnreachable)
	})
}

// Pings keep a connection open on which nothing else is sent.
func TestQuietConnectionIsKept(t *testing.T) {
	c := newCluster(t, plain)
	a := c.join("a", tcp.Config{KeepAlive: 100 * time.Millisecond})
	c.join("b", tcp.Config{KeepAlive: time.Hour}) // the smaller value counts for both
	require.NoError(t, call(t, a, "b"))
	start := time.Now()
	eventually(t, "three times KeepAlive has passed", func() bool { return time.Since(start) > 300*time.Millisecond })
	require.Equal(t, uint64(1), peerStats(a, "b").Connects)
	require.True(t, peerStats(a, "b").Up)
	require.NotZero(t, peerStats(a, "b").RTT)
}

func TestPeerThatDoesNotAnswerDelaysNoOther(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, and nothing reads them
		require.NoError(t, err)
		defer silent.Close()
		c.setAddress("silent", silent.Addr().String())
		a := c.join("a", tcp.Config{HandshakeTimeout: time.Minute, MinBackoff: time.Hour, MaxBackoff: time.Hour})
		c.join("b", tcp.Config{})
		result := make(chan error, 1)
		go func() { result <- call(t, a, "silent") }()
		require.NoError(t, a.Send("silent", "s", []byte("waits for the connection")))
		for range 100 {
			require.NoError(t, call(t, a, "b"))
		}
		waiting, err := silent.Accept()
		require.NoError(t, err)
		require.NoError(t, waiting.Close())
		require.ErrorIs(t, <-result, transport.ErrUnreachable)
		// During the backoff everything fails at once.
		require.ErrorIs(t, a.Send("silent", "s", nil), transport.ErrUnreachable)
		require.ErrorIs(t, call(t, a, "silent"), transport.ErrUnreachable)
		require.Equal(t, uint64(1), peerStats(a, "silent").Dropped)
		require.Equal(t, uint64(1), peerStats(a, "silent").DialFailures)

		impatient := c.listen("impatient", tcp.Config{HandshakeTimeout: 20 * time.Millisecond})
		require.ErrorIs(t, call(t, impatient, "silent"), transport.ErrUnreachable)
	})
}

func TestConnectionFromThePeerEndsTheBackoff(t *testing.T) {
	c := newCluster(t, plain)
	a := c.join("a", tcp.Config{MinBackoff: time.Hour, MaxBackoff: time.Hour})
	require.ErrorIs(t, call(t, a, "b"), transport.ErrUnreachable)
	b := c.join("b", tcp.Config{})
	require.ErrorIs(t, call(t, a, "b"), transport.ErrUnreachable, "the backoff is an hour")
	require.NoError(t, call(t, b, "a"))
	require.NoError(t, call(t, a, "b"))
}

// The kernel of a crashed machine closes no connections. When the node starts again, its
// peers accept it although the old connection looks alive.
func TestRestartedPeerReplacesItsOldConnection(t *testing.T) {
	c := newCluster(t, mutualTLS)
	a := c.join("a", tcp.Config{KeepAlive: time.Hour})
	crashed := c.join("b", tcp.Config{KeepAlive: time.Hour})
	p := newProxy(t, a.Addr().String())
	c.setAddress("a", p.addr())
	require.NoError(t, call(t, crashed, "a"))
	p.freeze()

	c.setAddress("a", a.Addr().String())
	restarted := c.join("b", tcp.Config{})
	require.NoError(t, call(t, restarted, "a"))
	require.NoError(t, call(t, a, "b"))
}

func TestConnectionLostOnOneSideIsReplaced(t *testing.T) {
	c := newCluster(t, plain)
	a := c.join("a", tcp.Config{KeepAlive: 50 * time.Millisecond, MinBackoff: time.Millisecond})
	b := c.join("b", tcp.Config{KeepAlive: time.Hour})
	p := newProxy(t, b.Addr().String())
	c.setAddress("b", p.addr())
	require.NoError(t, call(t, a, "b"))
	p.freeze()
	eventually(t, "a has noticed it", func() bool { return !peerStats(a, "b").Up })
	require.True(t, peerStats(b, "a").Up)
	c.setAddress("b", b.Addr().String())
	eventually(t, "there is a new connection", func() bool { return call(t, a, "b") == nil })
}

// A peer that accepts connections and closes them is not dialled in a loop.
func TestPeerThatClosesConnectionsIsDialledWithBackoff(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var accepted atomic.Int64
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			accepted.Add(1)
			conn.Close()
		}
	})
	defer running.Wait()
	defer listener.Close()
	c := newCluster(t, plain)
	c.setAddress("b", listener.Addr().String())
	a := c.join("a", tcp.Config{MinBackoff: 20 * time.Millisecond})
	start := time.Now()
	for accepted.Load() < 5 {
		require.ErrorIs(t, call(t, a, "b"), transport.ErrUnreachable)
	}
	require.GreaterOrEqual(t, time.Since(start), 150*time.Millisecond, "the shortest pauses are 10, 20, 40 and 80 ms")
}

// Messages arrive in order and at most once, although connections are lost and the bodies
// need both streams.
func TestOrderAcrossReconnects(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a := c.join("a", tcp.Config{MinBackoff: time.Millisecond, MaxBackoff: time.Millisecond})
		b := c.join("b", tcp.Config{})
		p := newProxy(t, b.Addr().String())
		c.setAddress("b", p.addr())
		var last atomic.Uint64
		var running atomic.Int32
		b.Receive("numbers", func(_ string, body []byte) {
			if running.Add(1) != 1 {
				t.Error("two messages of one sender are handled at the same time")
			}
			n := binary.LittleEndian.Uint64(body)
			if before := last.Load(); n <= before {
				t.Errorf("got message %d after %d", n, before)
			}
			for i, v := range body[8:] {
				if v != byte(n) {
					t.Errorf("message %d is wrong at %d", n, i)
					break
				}
			}
			last.Store(n)
			running.Add(-1)
		})
		sizes := []int{0, 100, 1000, 40_000, 100_000, 10}
		cuts := 0
		for n := uint64(1); cuts < 5; n++ {
			size := sizes[n%uint64(len(sizes))]
			if n%500 < 100 {
				size = 10 // each connection starts with small messages only
			}
			body := make([]byte, 8+size)
			binary.LittleEndian.PutUint64(body, n)
			for i := range body[8:] {
				body[8+i] = byte(n)
			}
			if err := a.Send("b", "numbers", body); err != nil && !errors.Is(err, transport.ErrOverflow) {
				require.ErrorIs(t, err, transport.ErrUnreachable)
			}
			if n%500 == 0 {
				eventually(t, "something has arrived since the last cut", func() bool {
					n++
					binary.LittleEndian.PutUint64(body, n)
					_ = a.Send("b", "numbers", body[:8])
					return last.Load() > n-400
				})
				p.closeConns()
				cuts++
			}
		}
	})
}

// The changed bit is in the body of a frame. In its length, it could block a connection without TLS:
// see the comment of Config.Plaintext.
func TestChangedBitEndsTheConnection(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a := c.join("a", tcp.Config{MinBackoff: time.Millisecond, MaxBackoff: time.Millisecond})
		b := c.join("b", tcp.Config{})
		p := newProxy(t, b.Addr().String())
		c.setAddress("b", p.addr())
		b.Serve("check", func(_ context.Context, _ string, request []byte) ([]byte, error) {
			for _, v := range request {
				if v != 7 {
					t.Error("a changed request was handled")
				}
			}
			return nil, nil
		})
		request := make([]byte, 1000)
		for i := range request {
			request[i] = 7
		}
		_, err := a.Call(t.Context(), "b", "check", request)
		require.NoError(t, err)
		p.flipBit.Store(true)
		_, err = a.Call(t.Context(), "b", "check", request)
		require.ErrorIs(t, err, transport.ErrUnreachable)
		eventually(t, "a new connection works", func() bool {
			_, err := a.Call(t.Context(), "b", "check", request)
			return err == nil
		})
	})
}

func TestCloseWhileResolving(t *testing.T) {
	resolving, release := make(chan struct{}), make(chan struct{})
	a, err := tcp.Listen("a", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: func(string) (string, error) {
		close(resolving)
		<-release
		return "127.0.0.1:1", nil
	}})
	require.NoError(t, err)
	result := make(chan error, 1)
	go func() { result <- call(t, a, "b") }()
	<-resolving
	closed := make(chan error, 1)
	go func() { closed <- a.Close() }()
	require.ErrorIs(t, <-result, transport.ErrClosed)
	close(release)
	require.NoError(t, <-closed)
}

func TestCloseDuringHandshakes(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer silent.Close()
		c.setAddress("silent", silent.Addr().String())
		a := c.join("a", tcp.Config{HandshakeTimeout: time.Minute})
		incoming, err := net.Dial("tcp", a.Addr().String()) // and sends nothing
		require.NoError(t, err)
		defer incoming.Close()
		result := make(chan error, 1)
		go func() { result <- call(t, a, "silent") }()
		outgoing, err := silent.Accept()
		require.NoError(t, err)
		defer outgoing.Close()
		eventually(t, "the node has accepted a connection", func() bool { return a.Stats().Accepted == 1 })
		start := time.Now()
		require.NoError(t, a.Close())
		require.Less(t, time.Since(start), 10*time.Second)
		require.ErrorIs(t, <-result, transport.ErrClosed)
	})
}

func TestMaxPeers(t *testing.T) {
	c := newCluster(t, plain)
	a := c.join("a", tcp.Config{MaxPeers: 2})
	for _, name := range []string{"b", "c", "d"} {
		c.join(name, tcp.Config{})
	}
	require.NoError(t, call(t, a, "b"))
	require.NoError(t, call(t, a, "c"))
	require.ErrorIs(t, call(t, a, "d"), transport.ErrOverflow)

	// Peers without a connection make room.
	x := c.join("x", tcp.Config{MaxPeers: 2})
	for i := range 10 {
		require.ErrorIs(t, call(t, x, fmt.Sprintf("unknown-%d", i)), transport.ErrUnreachable)
	}
	require.LessOrEqual(t, len(x.Stats().Peers), 2)
	require.NoError(t, call(t, x, "d"))
}

// Messages that were accepted before Close are sent, on both streams.
func TestCloseSendsWhatWasQueued(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		patient := tcp.Config{}.WithFlushTime(time.Minute)
		a, b := c.join("a", patient), c.join("b", patient)
		received := make(chan int, 2)
		b.Receive("s", func(_ string, body []byte) { received <- len(body) })
		_, err := a.Call(t.Context(), "b", "echo", make([]byte, 100_000)) // connects both
		require.NoError(t, err)
		require.NoError(t, a.Send("b", "s", nil))
		require.NoError(t, a.Send("b", "s", make([]byte, 1_000_000)))
		require.NoError(t, a.Close())
		require.Equal(t, 0, <-received)
		require.Equal(t, 1_000_000, <-received)
	})
}

// To stop in good order, a node first stops its services, which waits for the handlers. Then
// Close loses none of their responses.
func TestStopBeforeCloseLosesNoResponse(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a, b := c.join("a", tcp.Config{}), c.join("b", tcp.Config{})
		const calls = 20
		started, release, results := make(chan struct{}, calls), make(chan struct{}), make(chan error, calls)
		stop := b.Serve("wait", func(_ context.Context, _ string, request []byte) ([]byte, error) {
			started <- struct{}{}
			<-release
			return request, nil
		})
		for i := range calls {
			go func() {
				_, err := a.Call(t.Context(), "b", "wait", make([]byte, i*2000)) // some need the other stream
				results <- err
			}()
		}
		for range calls {
			<-started
		}
		close(release)
		stop()
		require.NoError(t, b.Close())
		for range calls {
			require.NoError(t, <-results)
		}
	})
}

// Close also sends the first messages to a peer: it lets the node finish connecting.
func TestCloseSendsTheFirstMessages(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		patient := tcp.Config{}.WithFlushTime(time.Minute)
		b := c.join("b", patient)
		received := make(chan int, 2)
		b.Receive("s", func(_ string, body []byte) { received <- len(body) })
		for _, sizes := range [][]int{{1}, {100_000}, {1, 100_000}} {
			a := c.join("a", patient)
			for _, size := range sizes {
				require.NoError(t, a.Send("b", "s", make([]byte, size)))
			}
			require.NoError(t, a.Close())
			for _, size := range sizes {
				select {
				case got := <-received:
					require.Equal(t, size, got)
				case <-time.After(5 * time.Second):
					t.Fatalf("of %v bytes, %d have not arrived", sizes, size)
				}
			}
		}
	})
}

// Close must end a node whose connections are being made at that moment.
func TestCloseWhileConnecting(t *testing.T) {
	c := newCluster(t, plain)
	c.join("b", tcp.Config{})
	for i := range 300 {
		a := c.join("a", tcp.Config{})
		result := make(chan error, 1)
		go func() {
			_, err := a.Call(t.Context(), "b", "echo", make([]byte, 100_000)) // needs two streams
			result <- err
		}()
		pause := time.NewTimer(time.Duration(i) * 5 * time.Microsecond)
		<-pause.C
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			a.Close()
		}()
		select {
		case <-closed:
		case <-time.After(10 * time.Second):
			t.Fatal("Close has not returned")
		}
		if err := <-result; err != nil {
			require.ErrorIs(t, err, transport.ErrClosed)
		}
	}
}

// The error of a call says whether the request may have been handled.
func TestErrorSaysWhetherTheCallWasSent(t *testing.T) {
	c := newCluster(t, security{})
	a, b := c.join("a", tcp.Config{}), c.join("b", tcp.Config{})
	running := make(chan struct{})
	b.Serve("wait", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		close(running)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	go func() {
		<-running
		_ = b.Close() // checked by the cluster
	}()
	_, err := a.Call(t.Context(), "b", "wait", nil)
	require.ErrorIs(t, err, transport.ErrUnreachable)
	require.False(t, callerror.IsNotSent(err))
	for range 3 { // the first attempts to connect fail, and then calls fail during the pause
		_, err = a.Call(t.Context(), "b", "wait", nil)
		require.ErrorIs(t, err, transport.ErrUnreachable)
		require.True(t, callerror.IsNotSent(err), err)
	}
}
