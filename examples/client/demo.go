package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/ratelimit"
)

// faults are the ways in which server 3 misbehaves.
func faults() []fault {
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	return []fault{
		{"works", hello},
		{"is slow", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(100 * time.Millisecond)
			hello(w, r)
		}},
		{"answers 503", status(http.StatusServiceUnavailable)},
		{"answers 502", status(http.StatusBadGateway)},
		{"hangs", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }},
		{"is gone", nil},
	}
}

type fault struct {
	name    string
	handler http.HandlerFunc // nil if the server accepts no connections
}

func hello(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") }

// A server answers with hello until it gets another handler.
type server struct {
	http.Server
	address string
	handler atomic.Pointer[http.HandlerFunc]
	calls   atomic.Int64
}

func startServer() (*server, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &server{address: listener.Addr().String()}
	s.setHandler(hello)
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.calls.Add(1)
		(*s.handler.Load())(w, r)
	})
	go func() { _ = s.Serve(listener) }()
	return s, nil
}

func (s *server) setHandler(h http.HandlerFunc) { s.handler.Store(&h) }

const requests = 600

const introduction = `An HTTP client sends %d requests to a service on three servers. In each row, server 3 behaves in
another way. The columns show the answered requests, the calls that reached server 3, and the time
of the slowest request.

`

const explanation = `
A slow or failing server gets few calls, because the load balancer notices it and prefers the other
two. The calls that failed or timed out were retried on another server, so their callers only waited.`

func run(out io.Writer) error {
	fmt.Fprintf(out, introduction, requests)
	fmt.Fprintf(out, "%-20s %10s %12s %10s\n", "", "answered", "to server 3", "slowest")
	for _, f := range faults() {
		answered, calls, slowest, err := measure(f)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%-20s %6d/%d %12d %10v\n", "server 3 "+f.name, answered, requests, calls, slowest.Round(time.Millisecond))
		if answered < requests {
			return fmt.Errorf("callers noticed that server 3 %s", f.name)
		}
	}
	fmt.Fprintln(out, explanation)
	fmt.Fprintln(out, "OK: every request was answered.")
	return nil
}

// measure sends requests while server 3 has a fault. It returns how many requests were answered, how
// many calls server 3 got, and how long the slowest request took.
func measure(f fault) (answered int, calls int64, slowest time.Duration, err error) {
	var servers []*server
	var backends []lb.Backend
	for range 3 {
		s, err := startServer()
		if err != nil {
			return 0, 0, 0, err
		}
		defer func() { _ = s.Close() }()
		servers = append(servers, s)
		backends = append(backends, lb.Backend{Name: s.address})
	}
	client, err := newClient(backends)
	if err != nil {
		return 0, 0, 0, err
	}
	defer client.CloseIdleConnections()
	limiter, err := ratelimit.New(ratelimit.Per(2000, time.Second), 200)
	if err != nil {
		return 0, 0, 0, err
	}
	sendRequests(limiter, client) // while all servers work

	before := servers[2].calls.Load()
	if f.handler != nil {
		servers[2].setHandler(f.handler)
	} else {
		_ = servers[2].Close()
	}
	answered, slowest = sendRequests(limiter, client)
	return answered, servers[2].calls.Load() - before, slowest, nil
}

// sendRequests sends requests, ten at a time.
func sendRequests(limiter *ratelimit.Limiter, client *http.Client) (answered int, slowest time.Duration) {
	var mu sync.Mutex // guards the results
	var wait sync.WaitGroup
	for range 10 {
		wait.Go(func() {
			for range requests / 10 {
				start := time.Now()
				err := get(context.Background(), limiter, client)
				mu.Lock()
				if err == nil {
					answered++
				}
				slowest = max(slowest, time.Since(start))
				mu.Unlock()
			}
		})
	}
	wait.Wait()
	return answered, slowest
}
