package kv

import (
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// A proxy forwards the connections from one server to another. It can block each
// direction, as a network failure does: the connections stay open, but no data arrives.
type proxy struct {
	listener net.Listener
	target   string
	forward  *direction // from the server that dials
	backward *direction

	mu     sync.Mutex
	conns  map[net.Conn]bool // open connections
	closed bool
	wg     sync.WaitGroup
}

func startProxy(t *testing.T, target string) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &proxy{listener: l, target: target, forward: newDirection(), backward: newDirection(), conns: map[net.Conn]bool{}}
	p.wg.Go(p.accept)
	t.Cleanup(p.close)
	return p
}

func (p *proxy) address() string { return p.listener.Addr().String() }

func (p *proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.wg.Go(func() { p.handle(client) })
	}
}

// handle connects a client to the target until one of them closes the connection. If
// a direction is blocked, the proxy accepts the client, but does not dial the target yet.
func (p *proxy) handle(client net.Conn) {
	defer p.closeConn(client)
	if !p.addConn(client) || !p.forward.waitOpen() || !p.backward.waitOpen() {
		return
	}
	target, err := net.Dial("tcp", p.target)
	if err != nil {
		return
	}
	defer p.closeConn(target)
	if !p.addConn(target) {
		return
	}
	var copying sync.WaitGroup
	copying.Go(func() { copyBytes(target, client, p.forward) })
	copying.Go(func() { copyBytes(client, target, p.backward) })
	copying.Wait()
}

// copyBytes copies data while the direction is open. While it is blocked, copyBytes also
// delays the end of the connection, so that the receiver does not notice it.
func copyBytes(to, from net.Conn, d *direction) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if !d.waitOpen() {
			break
		}
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				break
			}
		}
		if err != nil {
			break
		}
	}
	_ = to.Close()
	_ = from.Close()
}

// addConn reports false if the proxy is closed.
func (p *proxy) addConn(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[c] = true
	return !p.closed
}

func (p *proxy) closeConn(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
	_ = c.Close()
}

func (p *proxy) close() {
	p.mu.Lock()
	p.closed = true
	for c := range p.conns {
		_ = c.Close()
	}
	p.mu.Unlock()
	_ = p.listener.Close()
	p.forward.close()
	p.backward.close()
	p.wg.Wait()
}

// A direction is one direction of all connections through a proxy.
type direction struct {
	mu      sync.Mutex
	changed *sync.Cond
	blocked bool
	closed  bool
}

func newDirection() *direction {
	d := &direction{}
	d.changed = sync.NewCond(&d.mu)
	return d
}

// waitOpen blocks while the direction is blocked. It reports false if the proxy is closed.
func (d *direction) waitOpen() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.blocked && !d.closed {
		d.changed.Wait()
	}
	return !d.closed
}

func (d *direction) setBlocked(blocked bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blocked = blocked
	d.changed.Broadcast()
}

func (d *direction) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	d.changed.Broadcast()
}

func TestProxyBlocksOneDirection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	p := startProxy(t, l.Addr().String())
	client, err := net.Dial("tcp", p.address())
	require.NoError(t, err)
	defer client.Close()
	target, err := l.Accept()
	require.NoError(t, err)
	defer target.Close()

	p.forward.setBlocked(true)
	_, err = client.Write([]byte("delayed"))
	require.NoError(t, err)
	_, err = target.Write([]byte("not delayed"))
	require.NoError(t, err)
	buf := make([]byte, 16)
	n, err := client.Read(buf)
	require.NoError(t, err)
	require.Equal(t, "not delayed", string(buf[:n]))

	p.forward.setBlocked(false)
	n, err = target.Read(buf)
	require.NoError(t, err)
	require.Equal(t, "delayed", string(buf[:n]))
	require.NoError(t, client.Close())
	_, err = target.Read(buf)
	require.Error(t, err)
	require.False(t, errors.Is(err, net.ErrClosed))
}
