package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

func (l pipeListener) Close() error {
	close(l)
	return nil
}

// slowPut stands for a write that waits for a shard without a leader.
func slowPut(w http.ResponseWriter, r *http.Request) {
	if _, err := readPut(w, r); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	if r.Context().Err() != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	time.Sleep(requestTimeout + time.Second)
}

func TestReadDeadlineEndsOnlyARequestWithAStalledBody(t *testing.T) {
	for _, c := range []struct {
		name, length, body string
		statuses           []int // of requests on one connection
	}{
		{"delete", "0", "", []int{200, 200}},
		{"write", "1", "v", []int{200, 200}},
		{"stalled body", "2", "v", []int{400}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, conn := net.Pipe()
				defer client.Close()
				listener := make(pipeListener)
				server := &http.Server{Handler: http.HandlerFunc(slowPut), ReadHeaderTimeout: time.Minute}
				defer server.Close()
				go func() { _ = server.Serve(listener) }()
				listener <- conn
				request := strings.Join([]string{"PUT /keys/k HTTP/1.1", "Host: a", "Content-Length: " + c.length, "", c.body}, "\r\n")
				for _, want := range c.statuses {
					_, err := io.WriteString(client, request)
					require.NoError(t, err)
					response, err := http.ReadResponse(bufio.NewReader(client), nil)
					require.NoError(t, err)
					require.NoError(t, response.Body.Close())
					require.Equal(t, want, response.StatusCode)
				}
			})
		})
	}
}
