package tcp_test

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

// A pace returns how long it takes to read n bytes from one socket.
type pace func(n int) time.Duration

func perSecond(bytes int) pace {
	return func(n int) time.Duration { return time.Duration(n) * time.Second / time.Duration(bytes) }
}

type simulatedConn struct {
	net.Conn
	pace pace
}

func (c *simulatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 64<<10)])
	time.Sleep(c.pace(n))
	return n, err
}

func (c *simulatedConn) CloseWrite() error {
	return c.Conn.(interface{ CloseWrite() error }).CloseWrite()
}

type wrappingListener struct {
	net.Listener
	wrap func(net.Conn) net.Conn
}

func (l wrappingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.wrap(conn), nil
}

// A simulatedNode uses the sockets of the simulator, which have buffers, unlike pipes.
type simulatedNode struct {
	*tcp.Transport
	paceOf func(socket int) pace

	mu      sync.Mutex
	sockets []net.Conn // oldest first
}

func joinSimulation(w *sim.World, name string, config tcp.Config, paceOf func(socket int) pace) *simulatedNode {
	machine, n := w.Join(name), &simulatedNode{paceOf: paceOf}
	listener, err := machine.Listen("tcp", ":7946")
	require.NoError(w.T(), err)
	config.Plaintext = config.TLS == nil
	config.Listener = wrappingListener{listener, n.addSocket}
	config.Dial = func(ctx context.Context, to string) (net.Conn, error) {
		conn, err := machine.DialContext(ctx, "tcp", to+":7946")
		if err != nil {
			return nil, err
		}
		return n.addSocket(conn), nil
	}
	n.Transport, err = tcp.Listen(name, "", config)
	require.NoError(w.T(), err)
	w.T().Cleanup(func() { _ = n.Close() })
	return n
}

func (n *simulatedNode) addSocket(conn net.Conn) net.Conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sockets = append(n.sockets, conn)
	return &simulatedConn{conn, n.paceOf(len(n.sockets) - 1)}
}

// breakSocket closes the newest socket of the node, or one that is some places before it.
func (n *simulatedNode) breakSocket(before int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := len(n.sockets) - 1 - before; i >= 0 {
		_ = n.sockets[i].Close()
	}
}

type alwaysDeliver struct{}

func (alwaysDeliver) MustDeliver() bool { return true }

func mustDeliver(ctx context.Context) context.Context {
	return service.WithDelivery(ctx, alwaysDeliver{})
}
