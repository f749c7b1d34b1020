package tcp_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

func TestNodesOnUnixSockets(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		dir, err := os.MkdirTemp("", "") // the path of t.TempDir can be too long for a socket
		require.NoError(t, err)
		t.Cleanup(func() { os.RemoveAll(dir) })
		dial := func(ctx context.Context, path string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}
		join := func(name string) *tcp.Transport {
			listener, err := net.Listen("unix", filepath.Join(dir, name))
			require.NoError(t, err)
			return c.join(name, tcp.Config{Listener: listener, Dial: dial})
		}
		a, b := join("a"), join("b")

		require.NoError(t, call(t, a, "b"))
		require.NoError(t, call(t, a, "a"))
		name, err := a.Identify(t.Context(), filepath.Join(dir, "b"))
		require.NoError(t, err)
		require.Equal(t, "b", name)
		require.NoError(t, b.Close())
		require.NoFileExists(t, filepath.Join(dir, "b"), "Close closes the listener")
	})
}

// A pipeNetwork connects nodes in memory, so that a test can run in virtual time. Like the
// connections through a proxy, its connections do not know the address that was dialled.
type pipeNetwork struct {
	listeners sync.Map // of *pipeListener, by address
}

type pipeListener struct {
	addr   string
	conns  chan net.Conn
	closed context.Context
	close  context.CancelFunc
}

func newPipeListener(addr string) *pipeListener {
	l := &pipeListener{addr: addr, conns: make(chan net.Conn)}
	l.closed, l.close = context.WithCancel(context.Background())
	return l
}

func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: l.addr} }

func (l *pipeListener) Close() error {
	l.close()
	return nil
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

// attach returns a copy of config for a node at addr.
func (n *pipeNetwork) attach(addr string, config tcp.Config) tcp.Config {
	l := newPipeListener(addr)
	n.listeners.Store(addr, l)
	config.Listener = l
	if config.Dial == nil {
		config.Dial = n.dial
	}
	return config
}

func (n *pipeNetwork) dial(ctx context.Context, addr string) (net.Conn, error) {
	found, ok := n.listeners.Load(addr)
	if !ok {
		return nil, net.UnknownNetworkError(addr)
	}
	l := found.(*pipeListener)
	near, far := net.Pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestLargeBodiesDialTheResolvedAddress(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		var network pipeNetwork
		a := c.join("a", network.attach("a", tcp.Config{}.WithFlushTime(time.Millisecond)))
		c.join("b", network.attach("b", tcp.Config{}.WithFlushTime(time.Millisecond)))
		response, err := a.Call(t.Context(), "b", "echo", make([]byte, 1<<20))
		require.NoError(t, err)
		require.Len(t, response, 1<<20)
	})
}

func TestDialEndsAfterDialTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		c := newCluster(t, plain)
		c.setAddress("b", "b")
		hang := func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		a := c.join("a", network.attach("a", tcp.Config{Dial: hang}))
		start := time.Now()
		require.ErrorIs(t, call(t, a, "b"), transport.ErrUnreachable)
		require.Equal(t, 3*time.Second, time.Since(start))
	})
}

// A goroutine that waits for a mutex stops virtual time, and this test would hang.
func TestConcurrentClosesLetVirtualTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		c := newCluster(t, mutualTLS)
		a := c.join("a", network.attach("a", tcp.Config{}))
		c.join("b", network.attach("b", tcp.Config{}))
		require.NoError(t, call(t, a, "b"))
		start := time.Now()
		var closing sync.WaitGroup
		for range 2 {
			closing.Go(func() {
				assert.NoError(t, a.Close())
				assert.Equal(t, 250*time.Millisecond, time.Since(start), "a pipe has no CloseWrite")
			})
		}
		closing.Wait()
	})
}

func TestSimulatedNodeUsesTheClockOfItsMachine(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		authority, err := tcp.NewAuthority()
		require.NoError(t, err)
		join := func(name string) *tcp.Transport {
			machine := w.Join(name)
			listener, err := machine.Listen("tcp", ":7946")
			require.NoError(t, err)
			node, err := tcp.Listen(name, "", tcp.Config{
				TLS: issueTLS(t, authority, name), Listener: listener,
				Dial: func(ctx context.Context, addr string) (net.Conn, error) {
					return machine.DialContext(ctx, "tcp", addr+":7946")
				},
			})
			require.NoError(t, err)
			return node
		}
		a, b := join("a"), join("b")
		defer a.Close()
		defer b.Close()
		w.SetClock("a", 400*day)
		require.ErrorContains(t, a.Certificate().Problem, "expired")
		require.NoError(t, b.Certificate().Problem)
		_, err = a.Call(w.T().Context(), "b", "echo", nil)
		require.ErrorContains(t, err, "certificate has expired")
	})
}

func TestConnsNeedNotBeComparable(t *testing.T) {
	type uncomparableConn struct {
		net.Conn
		_ []byte
	}
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		config := network.attach("a", tcp.Config{})
		config.Listener = wrappingListener{config.Listener, func(conn net.Conn) net.Conn { return uncomparableConn{Conn: conn} }}
		config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := network.dial(ctx, addr)
			return uncomparableConn{Conn: conn}, err
		}
		require.NoError(t, call(t, newCluster(t, plain).join("a", config), "a"))
	})
}

// A tunnel that goes down closes its connections, whose Read then returns net.ErrClosed.
func TestLostTunnelIsNoClosedTransport(t *testing.T) {
	c := newCluster(t, plain)
	dialled := make(chan net.Conn, 2)
	a := c.join("a", tcp.Config{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err == nil {
			dialled <- conn
		}
		return conn, err
	}})
	c.join("b", tcp.Config{}).Serve("drop", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		_ = (<-dialled).Close()
		<-ctx.Done()
		return nil, ctx.Err()
	})
	_, err := a.Call(t.Context(), "b", "drop", nil)
	require.ErrorIs(t, err, transport.ErrUnreachable)
	require.NotErrorIs(t, err, transport.ErrClosed)
}
