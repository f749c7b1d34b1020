package tcp_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/tcp"
)

// A nodeListener supplies the connections that ask an HTTP server for the path /nodes.
type nodeListener struct{ *pipeListener }

func (l nodeListener) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n\r\n")
	select {
	case l.conns <- conn:
	case <-l.closed.Done():
		conn.Close()
	}
}

// dialThroughHTTP opens a connection to a nodeListener.
func dialThroughHTTP(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_, _ = io.WriteString(conn, "GET /nodes HTTP/1.1\r\nHost: node\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil) // the node that accepts sends nothing unasked
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, response.Body.Close()
}

func TestRaftGroupSharesItsPortsWithAnHTTPAPI(t *testing.T) {
	c := newCluster(t, mutualTLS)
	names := []string{"a", "b", "c"}
	var nodes []*raft.Node
	var servers []*httptest.Server
	for _, name := range names {
		mux := http.NewServeMux()
		server := httptest.NewServer(mux)
		t.Cleanup(server.Close)
		listener := nodeListener{newPipeListener(server.Listener.Addr().String())}
		mux.Handle("GET /nodes", listener)
		node, err := raft.Start(raft.Config{
			Transport: c.join(name, tcp.Config{Listener: listener, Dial: dialThroughHTTP}),
			Voters:    names, Storage: raft.NewMemoryStorage(), StateMachine: echoMachine{},
		})
		require.NoError(t, err)
		t.Cleanup(func() { node.Close() })
		mux.HandleFunc("POST /commands", func(w http.ResponseWriter, r *http.Request) {
			command, _ := io.ReadAll(r.Body)
			result, err := node.Propose(r.Context(), command)
			fmt.Fprint(w, len(result), err)
		})
		nodes, servers = append(nodes, node), append(servers, server)
	}
	for _, node := range nodes {
		require.NoError(t, node.Ready(t.Context()))
	}
	for _, server := range servers {
		for _, size := range []int{10, 100_000} { // the large one needs a second connection
			response, err := server.Client().Post(server.URL+"/commands", "text/plain", strings.NewReader(strings.Repeat("x", size)))
			require.NoError(t, err)
			answer, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			require.Equal(t, fmt.Sprint(size, nil), string(answer))
		}
	}
}
