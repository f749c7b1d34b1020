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
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

const (
	latency      = 25 * time.Millisecond
	streamLength = 1200 * time.Millisecond // longer than the timeout of an attempt
	bufferSize   = 16 << 10                // of a connection
)

// content returns what a call sends.
func (k kind) content() string {
	if k == upload {
		return strings.Repeat("x", 6000)
	}
	return ""
}

// A service has three backends, and counts how often each call has run.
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

func newService() *service {
	s := &service{runs: map[string]int{}}
	for _, name := range []string{"a:80", "b:80", "c:80"} {
		b := &backend{name: name, listener: bufconn.Listen(bufferSize)}
		b.inject(healthy)
		s.backends = append(s.backends, b)
	}
	return s
}

func (b *backend) inject(f fault) {
	b.fault.Store(&f)
	switch f {
	case refusing:
		go b.shutDown()
		synctest.Wait()
	case draining:
		time.AfterFunc(100*time.Millisecond, b.shutDown)
	}
}

func (s *service) dial(ctx context.Context, address string) (net.Conn, error) {
	i := slices.IndexFunc(s.backends, func(b *backend) bool { return b.name == address })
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
