package tcp_test

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// A proxy forwards TCP connections to a node. It can stop forwarding, close connections and
// change bits.
type proxy struct {
	listener net.Listener
	target   string
	flipBit  atomic.Bool // change one bit of the next bytes

	mu      sync.Mutex
	forward chan struct{} // closed while bytes are forwarded
	conns   map[net.Conn]bool
	closed  bool
	running sync.WaitGroup
}

func newProxy(t *testing.T, target string) *proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &proxy{listener: listener, target: target, forward: make(chan struct{}), conns: map[net.Conn]bool{}}
	close(p.forward)
	p.running.Go(p.accept)
	t.Cleanup(p.close)
	return p
}

func (p *proxy) addr() string { return p.listener.Addr().String() }

func (p *proxy) accept() {
	for {
		in, err := p.listener.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", p.target)
		if err != nil {
			in.Close()
			continue
		}
		if !p.add(in, out) {
			return
		}
		p.running.Go(func() { p.copy(in, out) })
		p.running.Go(func() { p.copy(out, in) })
	}
}

func (p *proxy) add(conns ...net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range conns {
		if p.closed {
			c.Close()
		}
		p.conns[c] = true
	}
	return !p.closed
}

func (p *proxy) copy(to, from net.Conn) {
	defer to.Close()
	defer from.Close()
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		if p.flipBit.Swap(false) {
			buf[n/2] ^= 4
		}
		p.mu.Lock()
		forward := p.forward
		p.mu.Unlock()
		<-forward
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}

// freeze stops forwarding and keeps all connections open.
func (p *proxy) freeze() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forward = make(chan struct{})
}

func (p *proxy) closeConns() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.Close()
	}
	clear(p.conns)
}

func (p *proxy) close() {
	p.listener.Close()
	p.mu.Lock()
	p.closed = true
	select {
	case <-p.forward:
	default:
		close(p.forward)
	}
	p.mu.Unlock()
	p.closeConns()
	p.running.Wait()
}
