package regions

import (
	"bytes"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/parley-go/parley/transport/tcp"
)

const ms = time.Millisecond

// A link has the round trip and the rate in each direction between two nodes.
type link struct {
	rtt  time.Duration
	mbit float64
}

// transferTime returns the time that the link needs for some bytes.
func (l link) transferTime(size int) time.Duration {
	return time.Duration(float64(size) * 8000 / l.mbit)
}

// A route is one direction between two nodes.
type route struct{ from, to string }

// A bottleneck limits the rate of a route. Routes whose bottlenecks have the same id share that rate.
type bottleneck struct {
	id   route
	mbit float64
}

// uplink returns the bottleneck that all routes from a node share.
func uplink(node string, mbit float64) bottleneck { return bottleneck{route{from: node}, mbit} }

// A write is what a node has sent on a connection at one time.
type write struct {
	route
	size int
	idle time.Duration // since the last write in this direction of the connection
}

// A network joins nodes in virtual time. The connections of a bottleneck share its rate evenly. Nothing
// is lost, and there is no slow start and no socket buffer, so a real network is harder.
type network struct {
	link
	t         *testing.T
	bytes     atomic.Int64
	lastDial  atomic.Int64 // in Unix nanoseconds
	authority *tcp.Authority
	closers   []func() error
	allow     func(peer, service string, oneWay bool) bool
	maxMemory int64 // of the nodes that join; 0 is the default

	mu        sync.Mutex
	listeners map[string]*listener
	layout    func(route) bottleneck
	busyUntil map[route]time.Time // by bottleneck
	hangs     func(write) bool
}

// onNetwork calls f with a network in which each pair of nodes has the link l.
func onNetwork(t *testing.T, l link, f func(t *testing.T, w *network)) {
	synctest.Test(t, func(t *testing.T) {
		w := &network{
			link:      l,
			t:         t,
			authority: must(tcp.NewAuthority()),
			listeners: map[string]*listener{},
			layout:    func(r route) bottleneck { return bottleneck{r, l.mbit} },
			busyUntil: map[route]time.Time{},
			hangs:     func(write) bool { return false },
		}
		defer w.close()
		f(t, w)
	})
}

// pause lets virtual time pass.
func pause(d time.Duration) { time.Sleep(d) }

func (w *network) closeLater(f func() error) { w.closers = append(w.closers, f) }

func (w *network) close() {
	for _, f := range slices.Backward(w.closers) {
		_ = f()
	}
	pause(time.Minute) // until the links are empty
}

// setLayout changes the bottlenecks, also for open connections. The network calls f with mu held.
func (w *network) setLayout(f func(route) bottleneck) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.layout = f
}

// hangIf makes a direction of a connection deliver nothing more, from the first write for which f is true.
func (w *network) hangIf(f func(write) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hangs = f
}

func (w *network) cutOff(name string) {
	w.hangIf(func(x write) bool { return x.from == name || x.to == name })
}

// bytesPerSecond measures the traffic of all links for a time.
func (w *network) bytesPerSecond(d time.Duration) float64 {
	before := w.bytes.Load()
	pause(d)
	return float64(w.bytes.Load()-before) / d.Seconds()
}

// join starts a transport with TLS and default settings, whose address is its name.
func (w *network) join(name string) *tcp.Transport {
	node := must(tcp.Listen(name, "", tcp.Config{
		TLS:       must(must(w.authority.Issue(name)).TLS()),
		Listener:  w.listen(&net.UnixAddr{Name: name, Net: "pipe"}),
		MaxMemory: w.maxMemory,
		Allow:     w.allow,
		Dial:      func(_ context.Context, to string) (net.Conn, error) { return w.dial(name, to) },
	}))
	w.closeLater(node.Close)
	return node
}

func (w *network) listen(addr net.Addr) net.Listener {
	l := &listener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listeners[addr.String()] = l
	return l
}

func (w *network) dial(from, to string) (net.Conn, error) {
	if from != to {
		w.lastDial.Store(time.Now().UnixNano())
		pause(w.rtt)
	}
	w.mu.Lock()
	l := w.listeners[to]
	w.mu.Unlock()
	if l == nil {
		return nil, net.ErrClosed
	}
	client, near := net.Pipe()
	server, far := net.Pipe()
	select {
	case l.conns <- server:
	case <-l.closed:
		return nil, net.ErrClosed
	}
	go w.carry(near, far, route{from, to})
	go w.carry(far, near, route{to, from})
	return client, nil
}

// A packet is data on its way. One without data closes the connection.
type packet struct {
	data []byte
	due  time.Time
}

// carry copies one direction of a connection.
func (w *network) carry(in, out net.Conn, r route) {
	packets := make(chan packet, 1<<10)
	defer close(packets)
	go deliver(packets, out)

	buffer := make([]byte, 32<<10)
	hung := false
	for {
		idleSince := time.Now()
		n, err := in.Read(buffer[:min(w.packetSize(r), len(buffer))])
		if err != nil {
			break
		}
		p := packet{data: bytes.Clone(buffer[:n])}
		if r.from != r.to { // a node that calls itself uses no link
			hung = w.transmit(write{r, n, time.Since(idleSince)}) || hung
			p.due = time.Now().Add(w.rtt / 2)
		}
		if !hung {
			packets <- p
		}
	}
	if !hung {
		packets <- packet{}
	}
}

// packetSize returns the bytes that a route carries in 13 ms.
func (w *network) packetSize(r route) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return int(min(w.mbit, w.layout(r).mbit) * 1600)
}

// transmit waits until the route has taken a write, and reports whether the connection hangs at it.
func (w *network) transmit(x write) (hangs bool) {
	w.bytes.Add(int64(x.size))
	w.mu.Lock()
	hangs = w.hangs(x)
	b := w.layout(x.route)
	wait := max(time.Until(w.busyUntil[b.id]), 0) + link{mbit: b.mbit}.transferTime(x.size)
	w.busyUntil[b.id] = time.Now().Add(wait)
	w.mu.Unlock()
	pause(wait)
	return hangs
}

func deliver(packets <-chan packet, out net.Conn) {
	for p := range packets {
		if p.data == nil {
			_ = out.Close()
			return
		}
		pause(time.Until(p.due))
		_, _ = out.Write(p.data)
	}
}

type listener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
