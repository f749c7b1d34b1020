package main

import (
	"context"
	"errors"
	"flag"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const gatewayURL = "http://gateway"

// A network connects real HTTP clients and servers in memory, so that they run in virtual time.
type network struct {
	t         *testing.T
	transport *http.Transport
	gateway   *gateway
	servers   int

	mu        sync.Mutex
	listeners map[string]*pipeListener
	log       strings.Builder
}

// inBubble runs f in virtual time. With a name, it runs as a subtest.
func inBubble(t *testing.T, name string, f func(*testing.T, *network)) {
	if name != "" {
		t.Run(name, func(t *testing.T) { inBubble(t, "", f) })
		return
	}
	synctest.Test(t, func(t *testing.T) {
		n := &network{t: t, transport: newTransport(), listeners: map[string]*pipeListener{}}
		n.transport.DialContext = n.dial
		t.Cleanup(func() {
			n.transport.CloseIdleConnections()
			time.Sleep(time.Hour) // for the timers of net/http
			require.NotContains(t, n.logged(), "sk-secret")
		})
		f(t, n)
	})
}

// Write takes the log of the gateway.
func (n *network) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

func (n *network) logged() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

type pipeListener struct {
	conns  chan net.Conn
	closed context.Context
	close  func()
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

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

func (n *network) listen(host string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &pipeListener{conns: make(chan net.Conn)}
	l.closed, l.close = context.WithCancel(context.Background())
	n.listeners[host+":80"] = l
	return l
}

func (n *network) dial(_ context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l != nil {
		client, server := net.Pipe()
		select {
		case l.conns <- server:
			return client, nil
		case <-l.closed.Done():
		}
	}
	return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
}

func (n *network) serve(host string, handler http.Handler) {
	server, listener := &http.Server{Handler: handler}, n.listen(host)
	go func() { _ = server.Serve(listener) }()
	n.t.Cleanup(func() { _ = server.Close() })
}

// server starts a server, and returns its URL.
func (n *network) server(handler http.Handler) string {
	n.servers++
	host := "gpu-" + strconv.Itoa(n.servers)
	n.serve(host, handler)
	return "http://" + host
}

func (n *network) newGateway(users int, args ...string) *gateway {
	return gatewayWithFlags(n.t, n.transport, slog.NewTextHandler(n, nil), users, args)
}

func gatewayWithFlags(t *testing.T, transport http.RoundTripper, log slog.Handler, users int, args []string) *gateway {
	var c config
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	c.registerFlags(flags)
	require.NoError(t, flags.Parse(args))
	g, err := newGateway(c, numberedUsers(users), transport, slog.New(log))
	require.NoError(t, err)
	return g
}

// start starts a gateway with these flags at gatewayURL.
func (n *network) start(users int, args ...string) {
	n.gateway = n.newGateway(users, args...)
	listener := n.listen("gateway")
	go func() { _ = n.gateway.serve(n.t.Context(), listener) }()
}

func (n *network) ask(user int, prompt string, tokens int) error {
	return ask(n.t.Context(), n.transport, gatewayURL, keyOf(user), prompt, tokens)
}

func (n *network) newRequest(ctx context.Context, user int, body string) *http.Request {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, gatewayURL+chatPath, strings.NewReader(body))
	require.NoError(n.t, err)
	req.Header.Set("Authorization", "Bearer "+keyOf(user))
	return req
}

// open sends a request, and leaves its response open.
func (n *network) open(user int, body string) *http.Response {
	resp, err := n.transport.RoundTrip(n.newRequest(n.t.Context(), user, body))
	require.NoError(n.t, err)
	n.t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

// A reply is a response with as much of its body as has arrived.
type reply struct {
	status int
	header http.Header
	body   string
	err    error
}

func (n *network) send(req *http.Request) reply {
	resp, err := n.transport.RoundTrip(req)
	if err != nil {
		return reply{err: err}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return reply{resp.StatusCode, resp.Header, string(body), err}
}

func (n *network) post(user int, body string) reply {
	return n.send(n.newRequest(n.t.Context(), user, body))
}
