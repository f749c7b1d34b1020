package tcp

import (
	"context"
	"errors"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
)

// A rawPeer is a peer that the test plays frame by frame. It can do what no real node
// does.
type rawPeer struct {
	t      *testing.T
	conn   net.Conn
	hello  *hello // of the node
	frames frameReader
}

func listenPlain(t *testing.T, name string, config Config) *Transport {
	t.Helper()
	config.Plaintext = true
	node, err := Listen(name, "127.0.0.1:0", config)
	require.NoError(t, err)
	t.Cleanup(func() { node.Close() })
	return node
}

// resolveTo returns a Config.Resolve with which every name is at node.
func resolveTo(node *Transport) func(string) (string, error) {
	return func(string) (string, error) { return node.Addr().String(), nil }
}

func connectRaw(t *testing.T, node *Transport, h hello) *rawPeer {
	t.Helper()
	return connectWithHello(t, node, appendHello(nil, &h))
}

func connectWithHello(t *testing.T, node *Transport, encoded []byte) *rawPeer {
	t.Helper()
	conn, err := net.Dial("tcp", node.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	p := &rawPeer{t: t, conn: conn}
	p.frames = frameReader{source: conn, checksums: true, maxBody: largestMaxMessage, pool: &bufferPool{}, memory: unlimitedMemory(), buffer: make([]byte, 64<<10), maxBuffer: 64 << 10}
	p.write(encoded)
	p.hello, err = readHello(conn)
	require.NoError(t, err)
	return p
}

// acceptRaw accepts a stream as the node "peer".
func acceptRaw(t *testing.T, listener net.Listener) *rawPeer {
	t.Helper()
	conn, err := listener.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	p := &rawPeer{t: t, conn: conn}
	p.frames = frameReader{source: conn, checksums: true, maxBody: largestMaxMessage, pool: &bufferPool{}, memory: unlimitedMemory(), buffer: make([]byte, 64<<10), maxBuffer: 64 << 10}
	p.hello, err = readHello(conn)
	require.NoError(t, err)
	p.write(appendHello(nil, &hello{name: "peer", keepAlive: time.Hour}))
	return p
}

// validHello returns a hello that the node "node" accepts from "peer".
func validHello() hello {
	return hello{name: "peer", target: "node", conn: connID{started: 1, number: 1}, keepAlive: time.Hour}
}

func (p *rawPeer) write(b []byte) {
	p.t.Helper()
	_, err := p.conn.Write(b)
	require.NoError(p.t, err)
}

// request sends a request for the slot of a call.
func (p *rawPeer) request(use, slot uint64, service string, body []byte) {
	p.t.Helper()
	p.write(appendFrame(nil, header{kind: kindRequest, id: use<<slotBits | slot}, service, body, true))
}

// next returns the next frame that is not a ping.
func (p *rawPeer) next() *incomingFrame {
	p.t.Helper()
	for {
		f, err := p.frames.next()
		require.NoError(p.t, err)
		if f.kind != kindPing {
			return f
		}
	}
}

// waitUntilClosed waits until the node has closed the TCP connection.
func (p *rawPeer) waitUntilClosed() {
	p.t.Helper()
	require.NoError(p.t, p.conn.SetReadDeadline(time.Now().Add(20*time.Second)))
	for {
		if _, err := p.conn.Read(make([]byte, 4096)); err != nil {
			var timeout net.Error
			require.False(p.t, errors.As(err, &timeout) && timeout.Timeout(), "the node has not closed the connection")
			return
		}
	}
}

// poll waits until a condition holds.
func poll(t *testing.T, what string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for range 20_000 {
		if holds() {
			return
		}
		<-tick.C
	}
	t.Fatalf("timed out waiting until %s", what)
}

func TestMalformedFramesEndTheConnection(t *testing.T) {
	frame := func(h header, name string) []byte { return appendFrame(nil, h, name, nil, true) }
	for name, bytes := range map[string][]byte{
		"length of 4 GiB":    {0xff, 0xff, 0xff, 0xff, 1, 2, 3},
		"length 0":           {0, 0, 0, 0},
		"unknown kind":       frame(header{kind: kindOptional - 1}, ""),
		"response":           frame(header{kind: kindResponse}, ""),
		"wrong checksum":     append(frame(header{kind: kindMessage}, "s")[:7], 1, 2, 3, 4),
		"call slot too high": frame(header{kind: kindRequest, id: 1<<slotBits | largestMaxCalls}, "s"),
		"empty service name": frame(header{kind: kindMessage}, ""),
		"broken metadata":    frame(header{kind: kindRequest, metadata: []byte{9, 0, 'k'}}, "s"),
		"large metadata":     frame(header{kind: kindRequest, metadata: make([]byte, transport.MaxMetadata+4)}, "s"),
	} {
		t.Run(name, func(t *testing.T) {
			node := listenPlain(t, "node", Config{})
			p := connectRaw(t, node, validHello())
			require.Empty(t, p.hello.refused)
			p.write(bytes)
			p.waitUntilClosed()
			poll(t, "the peer is down", func() bool { return !node.Stats().Peers[0].Up })
		})
	}
}

func TestOptionalFramesAreIgnored(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	node.Serve("echo", echo)
	p := connectRaw(t, node, validHello())
	p.write(appendFrame(nil, header{kind: kindOptional}, "", []byte{1, 2, 3}, true))
	p.write(appendFrame(nil, header{kind: kindOptional}, "", make([]byte, 100_000), true))
	p.request(1, 0, "echo", []byte("x"))
	f := p.next()
	require.Equal(t, kindResponse, f.kind)
	require.Equal(t, "x", string(f.body))
}

func TestRefusedHellos(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	for want, change := range map[string]func(*hello){
		`this is node "node", not "other"`:       func(h *hello) { h.target = "other" },
		`this node has the same name, "node"`:    func(h *hello) { h.name = "node" },
		"invalid name":                           func(h *hello) { h.name = "" },
		"the connection of this stream has ende": func(h *hello) { h.large = true },
	} {
		h := validHello()
		change(&h)
		p := connectRaw(t, node, h)
		require.Contains(t, p.hello.refused, want)
		p.waitUntilClosed()
	}
	poll(t, "all are counted", func() bool { return node.Stats().Refused == 4 })
}

// A node that has lost its connection dials again. The new connection replaces the old
// one, which may still look alive here. A hello that was delayed must not replace a later
// connection.
func TestLaterConnectionReplacesTheEarlier(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	h := validHello()
	h.conn = connID{started: 5, number: 5}
	current := connectRaw(t, node, h)
	h.conn.number = 4
	require.Contains(t, connectRaw(t, node, h).hello.refused, "a later connection exists")
	h.conn.number = 6
	next := connectRaw(t, node, h)
	require.Empty(t, next.hello.refused)
	current.waitUntilClosed()
	h.conn = connID{started: 6, number: 1} // restarted
	require.Empty(t, connectRaw(t, node, h).hello.refused)
	next.waitUntilClosed()
}

// A message on the stream for large bodies waits for the messages that were sent before
// it on the stream for small ones.
func TestMessagesOfTwoStreamsAreOrdered(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	received := make(chan string, 4)
	node.Receive("s", func(_ string, body []byte) { received <- string(body) })
	h := validHello()
	small := connectRaw(t, node, h)
	h.large = true
	large := connectRaw(t, node, h)
	require.Empty(t, large.hello.refused)
	large.write(appendFrame(nil, header{kind: kindOrderedMessage, id: 0}, "s", []byte("1"), true))
	large.write(appendFrame(nil, header{kind: kindOrderedMessage, id: 2}, "s", []byte("4"), true))
	require.Equal(t, "1", <-received)
	for _, body := range []string{"2", "3"} {
		small.write(appendFrame(nil, header{kind: kindMessage}, "s", []byte(body), true))
		require.Equal(t, body, <-received)
	}
	require.Equal(t, "4", <-received)
}

// A message waits for others that were lost with the connection. It must not keep the
// connection open.
func TestConnectionEndsAlthoughMessagesAreMissing(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	node.Receive("s", func(string, []byte) { t.Error("the message was handled") })
	h := validHello()
	small := connectRaw(t, node, h)
	h.large = true
	large := connectRaw(t, node, h)
	large.write(appendFrame(nil, header{kind: kindOrderedMessage, id: 1}, "s", nil, true))
	p, err := node.peer("peer")
	require.NoError(t, err)
	poll(t, "the node has read the message", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.incoming.large.reads.Load() > 0
	})
	small.conn.Close()
	poll(t, "the peer is down", func() bool { return !node.Stats().Peers[0].Up })
	large.waitUntilClosed()
}

// The stream for large bodies can be accepted before the other has been connected here,
// because each handshake runs on a goroutine of its own.
func TestLargeStreamIsConnectedFirst(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	p, err := node.peer("peer")
	require.NoError(t, err)
	c := newConn(p, false, connID{started: 1, number: 1})
	require.True(t, node.addConn(c))
	for _, s := range []*stream{c.large, c.small} {
		near, far := net.Pipe()
		defer far.Close()
		require.True(t, c.connect(s, &socket{raw: near}, time.Hour))
		c.openLarge()
	}
	require.Zero(t, c.small.queue.size(), "the node asks for a stream that it has")
}

// The network is busy with a large message. Small messages of other services must not
// wait for it.
func TestSmallMessagesDoNotWaitForLargeOnes(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	node := listenPlain(t, "node", Config{
		MaxMessage: 32 << 20, KeepAlive: time.Hour, HandshakeTimeout: time.Minute, MinBackoff: time.Millisecond,
		Resolve: func(string) (string, error) { return listener.Addr().String(), nil },
	})
	require.NoError(t, node.Send("peer", "heartbeat", nil))
	small := acceptRaw(t, listener)
	require.False(t, small.hello.large)
	require.Equal(t, "heartbeat", string(small.next().name))

	require.NoError(t, node.Send("peer", "backup", make([]byte, 32<<20)))
	failed, err := listener.Accept() // the node tries again
	require.NoError(t, err)
	require.NoError(t, failed.Close())
	require.True(t, acceptRaw(t, listener).hello.large) // does not read the message
	for range 100 {
		require.NoError(t, node.Send("peer", "heartbeat", nil))
		require.Equal(t, "heartbeat", string(small.next().name))
	}
}

// connectToSilentPeer returns a node that is connected to the node "peer", which does not
// read.
func connectToSilentPeer(t *testing.T, config Config) *Transport {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	config.KeepAlive = time.Hour
	config.Resolve = func(string) (string, error) { return listener.Addr().String(), nil }
	node := listenPlain(t, "node", config)
	require.NoError(t, node.Send("peer", "s", nil))
	acceptRaw(t, listener)
	return node
}

// A peer that does not read fills a queue. Send does not block, and other peers are served.
func TestPeerThatDoesNotRead(t *testing.T) {
	node := connectToSilentPeer(t, Config{StallTimeout: time.Hour})
	node.Serve("echo", echo)
	other := listenPlain(t, "other", Config{Resolve: resolveTo(node)})
	body := make([]byte, 30_000)
	poll(t, "Send and Call find the queue full", func() bool {
		var err error
		for err == nil {
			err = node.Send("peer", "s", body)
		}
		require.ErrorIs(t, err, transport.ErrOverflow)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err = node.Call(ctx, "peer", "s", body)
		return errors.Is(err, transport.ErrOverflow) // else the kernel has taken some more
	})
	for range 100 {
		_, err := other.Call(t.Context(), "node", "echo", nil)
		require.NoError(t, err)
	}
}

func TestConnectionToAPeerThatDoesNotReadIsClosed(t *testing.T) {
	node := connectToSilentPeer(t, Config{StallTimeout: 200 * time.Millisecond, MaxQueue: 32 << 20}) // more than the kernel takes
	up := true
	for event := range node.Events(t.Context()) {
		if event.Peer == "peer" && !event.Up {
			require.ErrorContains(t, event.Cause, "the peer has not read for")
			up = false
			break
		}
		for node.Send("peer", "s", make([]byte, 30_000)) == nil {
		}
	}
	require.False(t, up)
}

// A node closes while its last messages are still on their way, and the peer sends something
// in the meantime. The kernel would drop these messages if the socket were closed already.
func TestPeerSendsWhileTheNodeCloses(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	node := listenPlain(t, "node", Config{
		Resolve:   func(string) (string, error) { return listener.Addr().String(), nil },
		flushTime: time.Minute,
	})
	require.NoError(t, node.Send("peer", "s", nil))
	p := acceptRaw(t, listener)
	p.next()
	const messages = 50
	for range messages {
		require.NoError(t, node.Send("peer", "s", make([]byte, 30_000)))
	}
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		node.Close()
	}()
	for range messages {
		p.write(appendFrame(nil, header{kind: kindPong}, "", nil, true))
		require.Len(t, p.next().body, 30_000)
	}
	p.waitUntilClosed()
	p.conn.Close()
	<-closed
}

// A node refuses requests over its limits at once.
func TestRequestsOfAPeerAreLimited(t *testing.T) {
	const limit = 8
	node := listenPlain(t, "node", Config{MaxCalls: limit, MaxMessage: 1 << 20, MaxQueue: 2 << 20})
	var running atomic.Int64
	release := make(chan struct{})
	t.Cleanup(sync.OnceFunc(func() { close(release) }))
	node.Serve("wait", func(context.Context, string, []byte) ([]byte, error) {
		running.Add(1)
		<-release
		return nil, nil
	})
	p := connectRaw(t, node, validHello())
	overflows := func(n int) {
		for range n {
			f := p.next()
			require.Equal(t, kindResponse, f.kind)
			require.Equal(t, statusOverflow, f.status)
		}
	}
	for use := range int64(10) {
		for slot := range uint64(limit) {
			p.request(uint64(use+1), slot, "wait", nil)
		}
		poll(t, "twice the limit run", func() bool { return running.Load() == min(use+1, 2)*limit })
	}
	overflows(8 * limit)

	// The limit also holds for a peer that connects again.
	h := validHello()
	h.conn.number++
	p = connectRaw(t, node, h)
	p.request(1, 0, "wait", nil)
	overflows(1)

	// The bytes of requests are limited, too.
	h.name = "other"
	p = connectRaw(t, node, h)
	for slot := range uint64(4) {
		p.request(1, slot, "wait", make([]byte, 1<<20))
	}
	overflows(2)
}

func TestCancelFrameEndsTheHandlersContext(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	started, ended := make(chan struct{}), make(chan error, 1)
	node.Serve("wait", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		close(started)
		<-ctx.Done()
		ended <- ctx.Err()
		return nil, nil
	})
	p := connectRaw(t, node, validHello())
	p.request(1, 0, "wait", nil)
	<-started
	p.write(appendFrame(nil, header{kind: kindCancel, id: 2 << slotBits}, "", nil, true)) // another call
	p.write(appendFrame(nil, header{kind: kindCancel, id: 1 << slotBits}, "", nil, true))
	require.ErrorIs(t, <-ended, context.Canceled)
}

// A malformed request ends the connection, and with it the context of a handler that runs
// for a request before it.
func TestHandlerIsCancelledWhenAFrameIsMalformed(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	started, ended := make(chan struct{}), make(chan struct{})
	node.Serve("wait", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		close(started)
		<-ctx.Done()
		close(ended)
		return nil, nil
	})
	p := connectRaw(t, node, validHello())
	p.request(1, 0, "wait", nil)
	<-started
	p.request(1, largestMaxCalls, "wait", nil)
	p.waitUntilClosed()
	<-ended
}

// A peer connects again and again while its handler blocks. That must not add a goroutine
// each time.
func TestReconnectingPeerLeavesNoGoroutines(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	started, release := make(chan struct{}), make(chan struct{})
	node.Receive("s", func(string, []byte) {
		select {
		case started <- struct{}{}:
		case <-release:
		}
		<-release
	})
	defer close(release)
	h := validHello()
	message := appendFrame(nil, header{kind: kindMessage}, "s", nil, true)
	connectRaw(t, node, h).write(message)
	<-started
	before := runtime.NumGoroutine()
	for range 200 {
		h.conn.number++
		p := connectRaw(t, node, h)
		p.write(message)
		p.conn.Close()
	}
	poll(t, "few goroutines are left", func() bool { return runtime.NumGoroutine()-before <= 10 })
}

// Messages of a replaced connection that have not been handled are dropped: later ones
// may already have arrived on the new connection.
func TestReplacedConnectionDeliversNothingMore(t *testing.T) {
	node := listenPlain(t, "node", Config{})
	started, release := make(chan struct{}), make(chan struct{})
	var received []string
	last := make(chan struct{})
	node.Receive("wait", func(string, []byte) { close(started); <-release })
	node.Receive("s", func(_ string, body []byte) {
		received = append(received, string(body))
		if string(body) == "last" {
			close(last)
		}
	})
	h := validHello()
	first := connectRaw(t, node, h)
	first.write(appendFrame(nil, header{kind: kindMessage}, "wait", nil, true))
	<-started
	h.conn.number++
	second := connectRaw(t, node, h)
	second.write(appendFrame(nil, header{kind: kindMessage}, "s", []byte("last"), true))
	first.waitUntilClosed()
	close(release)
	<-last
	require.Equal(t, []string{"last"}, received)
}

func TestMessagesWaitForTheConnection(t *testing.T) {
	var received atomic.Int64
	server := listenPlain(t, "server", Config{})
	server.Receive("s", func(string, []byte) { received.Add(1) })
	resolve := make(chan struct{})
	client := listenPlain(t, "client", Config{MaxMessage: 1 << 10, MaxQueue: 65 << 10, Resolve: func(string) (string, error) {
		<-resolve
		return server.Addr().String(), nil
	}})
	sent := int64(0)
	for client.Send("server", "s", nil) == nil {
		sent++
	}
	close(resolve)
	poll(t, "all messages have arrived", func() bool { return received.Load() == sent })
}

func TestLongErrorOfAHandlerIsCut(t *testing.T) {
	server := listenPlain(t, "server", Config{})
	client := listenPlain(t, "client", Config{Resolve: resolveTo(server)})
	server.Serve("fail", func(context.Context, string, []byte) ([]byte, error) {
		return nil, errors.New(strings.Repeat("x", 2*maxErrorText))
	})
	_, err := client.Call(t.Context(), "server", "fail", nil)
	var remote *transport.RemoteError
	require.ErrorAs(t, err, &remote)
	require.Equal(t, strings.Repeat("x", maxErrorText), remote.Message)
}

// A peer is not removed while one of its handlers runs, because the limits of its next
// connection depend on it.
func TestPeerIsKeptWhileItsHandlerRuns(t *testing.T) {
	node := listenPlain(t, "node", Config{MaxPeers: 1})
	started, release := make(chan struct{}), make(chan struct{})
	node.Receive("s", func(string, []byte) { close(started); <-release })
	p := connectRaw(t, node, validHello())
	p.write(appendFrame(nil, header{kind: kindMessage}, "s", nil, true))
	<-started
	known, err := node.peer("peer")
	require.NoError(t, err)
	known.incoming.fail(errIdle)
	_, err = node.peer("other")
	close(release)
	require.ErrorIs(t, err, transport.ErrOverflow)
	poll(t, "there is room for another peer", func() bool { _, err := node.peer("other"); return err == nil })
}

// A call makes two allocations and a message none, on both sides together.
func TestAllocations(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector empties pools at random")
	}
	server := listenPlain(t, "server", Config{})
	client := listenPlain(t, "client", Config{Resolve: resolveTo(server)})
	server.Serve("echo", echo)
	received := make(chan struct{}, 1)
	server.Receive("s", func(string, []byte) { received <- struct{}{} })
	body := make([]byte, 64)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	call := func() {
		if _, err := client.Call(ctx, "server", "echo", body); err != nil {
			t.Error(err)
		}
	}
	call()
	require.LessOrEqual(t, testing.AllocsPerRun(2000, call), 2.0)
	send := func() {
		if err := client.Send("server", "s", body); err != nil {
			t.Error(err)
		}
		<-received
	}
	send()
	require.Zero(t, testing.AllocsPerRun(2000, send))
}

func echo(_ context.Context, _ string, request []byte) ([]byte, error) { return request, nil }
