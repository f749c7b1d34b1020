package stack

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

const (
	latency      = 25 * time.Millisecond
	streamLength = 1200 * time.Millisecond // longer than the timeout of an attempt
	dialTimeout  = 30 * time.Second        // as in http.DefaultTransport
	bufferSize   = 16 << 10                // of a connection
)

// content returns what a call sends.
func (k kind) content() string {
	if k == upload {
		return strings.Repeat("x", 6000)
	}
	return ""
}

// A service has several backends, and counts how often each call has run.
type service struct {
	backends []*backend

	mu   sync.Mutex
	runs map[string]int
}

type backend struct {
	name     string
	listener *bufconn.Listener
	shutDown func() // waits for the running calls
	fault    atomic.Pointer[fault]
	calls    atomic.Int64
}

// newService returns a service with the backends a:80, b:80 and so on.
func newService(size int) *service {
	var names []string
	for i := range size {
		names = append(names, fmt.Sprintf("%c:80", 'a'+i))
	}
	return newServiceAt(names...)
}

func newServiceAt(names ...string) *service {
	s := &service{runs: map[string]int{}}
	for _, name := range names {
		b := &backend{name: name, listener: bufconn.Listen(bufferSize)}
		b.inject(healthy)
		s.backends = append(s.backends, b)
	}
	return s
}

func (b *backend) inject(f fault) {
	b.fault.Store(&f)
	switch f {
	case refusing, unroutable, silent:
		go b.shutDown()
		synctest.Wait()
	case draining:
		time.AfterFunc(100*time.Millisecond, b.shutDown)
	}
}

func (s *service) dial(ctx context.Context, address string) (net.Conn, error) {
	i := slices.IndexFunc(s.backends, func(b *backend) bool { return b.name == address })
	switch *s.backends[i].fault.Load() {
	case unroutable:
		return nil, &net.OpError{Op: "dial", Err: syscall.ENETUNREACH}
	case silent:
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		<-ctx.Done()
		return nil, &net.OpError{Op: "dial", Err: ctx.Err()}
	}
	conn, err := s.backends[i].listener.DialContext(ctx)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Err: err}
	}
	return conn, nil
}

// run runs a call on a backend until its first answer is due, and returns the backend's fault.
func (s *service) run(ctx context.Context, b *backend, id string) fault {
	b.calls.Add(1)
	s.mu.Lock()
	s.runs[id]++
	s.mu.Unlock()
	f := *b.fault.Load()
	switch f {
	case rejecting, failing:
	case hanging:
		<-ctx.Done()
	case slow:
		time.Sleep(20 * latency)
	default:
		time.Sleep(latency)
	}
	return f
}

func (s *service) runsOf(id string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runs[id]
}

// answer sends the answer to a call whose content had the given size.
func answer(k kind, size int, send func(string)) {
	send(strconv.Itoa(size))
	if k == stream {
		time.Sleep(streamLength)
		send(" end")
	}
}

func checkAnswer(k kind, got string) error {
	want := strconv.Itoa(len(k.content()))
	if k == stream {
		want += " end"
	}
	if got != want {
		return fmt.Errorf("got answer %q, want %q", got, want)
	}
	return nil
}
