package server_test

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

// A service with one port for its clients and its nodes. A node opens a connection with an HTTP
// upgrade, as a WebSocket does, and runs its mutual TLS inside. Every client can ask for the upgrade,
// so do not use Plaintext. All nodes need Listener and Dial, so stop them all to move a cluster to one
// port. The state machine counter is that of the package example.
//
// Behind a proxy, each address in -advertise and -seeds must lead to exactly one node, even while that is
// not ready. The proxy must choose the node by IP address or port, because the seeds are resolved before
// the dial. This is for nginx, and a node with -listen 127.0.0.1:8080 -advertise 10.0.0.1:80:
//
//	server {
//	    listen 10.0.0.1:80;
//	    location / {
//	        proxy_pass http://127.0.0.1:8080;
//	    }
//	    location = /parley {
//	        proxy_pass http://127.0.0.1:8080;
//	        proxy_http_version 1.1;
//	        proxy_set_header Upgrade $http_upgrade;
//	        proxy_set_header Connection upgrade;
//	    }
//	}
//
// The upgrade adds a round trip to each new connection, which the promise for long and narrow links
// in docs/guarantees.md does not cover.
func ExampleConfig_sharedPort() {
	config := server.Config{Cluster: "counter", Listen: ":8080", Raft: raft.Config{StateMachine: &counter{}}}
	config.RegisterFlags(flag.CommandLine)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	nodes := newUpgradeListener(config.Listen)
	config.Listener, config.Dial = nodes, dialWithUpgrade
	s, err := server.Start(config)
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /parley", nodes)
	mux.HandleFunc("POST /count", func(w http.ResponseWriter, r *http.Request) {
		count, err := s.Propose(r.Context(), nil)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Write(count)
	})
	s.Serve(config.Listen, mux) // at once, because the node needs the port to become ready
	if err := s.Run(ctx); err != nil {
		log.Fatal(err)
	}
}

// An upgradeListener is a net.Listener for the connections that it upgrades as an http.Handler.
type upgradeListener struct {
	addr   httpAddr
	conns  chan net.Conn
	closed <-chan struct{}
	close  func()
}

// newUpgradeListener takes the address of the HTTP server.
func newUpgradeListener(addr string) *upgradeListener {
	ctx, cancel := context.WithCancel(context.Background())
	return &upgradeListener{addr: httpAddr(addr), conns: make(chan net.Conn), closed: ctx.Done(), close: cancel}
}

func (l *upgradeListener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), "parley") {
		http.Error(w, "a proxy must use HTTP/1.1, and pass on the headers Upgrade and Connection", http.StatusUpgradeRequired)
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, "cannot hijack the connection: "+err.Error(), http.StatusInternalServerError)
		return
	}
	// If this write fails, so does the handshake of the node.
	io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: parley\r\n\r\n")
	select {
	case l.conns <- conn:
	case <-l.closed:
		conn.Close()
	}
}

func (l *upgradeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *upgradeListener) Addr() net.Addr { return l.addr }

func (l *upgradeListener) Close() error {
	l.close()
	return nil
}

type httpAddr string

func (httpAddr) Network() string  { return "tcp" }
func (a httpAddr) String() string { return string(a) }

// dialWithUpgrade connects to an upgradeListener.
func dialWithUpgrade(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err = requestUpgrade(conn, addr)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("HTTP upgrade at %s: %w", addr, err)
	}
	return conn, nil
}

func requestUpgrade(conn net.Conn, addr string) error {
	request, err := http.NewRequest(http.MethodGet, "http://"+addr+"/parley", nil)
	if err != nil {
		return err
	}
	request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"parley"}}
	if err := request.Write(conn); err != nil {
		return err
	}
	// The other node waits for this one to begin the handshake, so the buffer takes none of its bytes.
	response, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, 64<<10)), request)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusSwitchingProtocols {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 100))
		return fmt.Errorf("%s: %q", response.Status, text)
	}
	return nil
}
