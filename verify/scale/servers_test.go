package scale

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"syscall"

	"github.com/parley-go/parley/lb"
)

var (
	errFailed    = errors.New("the server has failed")
	errRefused   = &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	errThrottled = &lb.StatusError{Code: http.StatusTooManyRequests}
)

// An answer is how a server treats one call. Times are in seconds.
type answer struct {
	header float64 // when a stream gets its header
	takes  float64
	err    error
	load   float64 // 1 if the call slows other calls down, and otherwise 0
}

// servers is the model of the servers of a cell. The first one has the fault. Its methods are safe for concurrent use.
type servers struct {
	cell     cell
	capacity float64 // the calls that a server runs without slowing down
	noise    float64 // the share of the calls that always fail at once

	mu      sync.Mutex
	random  *rand.Rand
	running []float64
}

func newServers(c cell, seed uint64) *servers {
	return &servers{
		cell:     c,
		capacity: 2.5*c.inFlight()/float64(c.backends) + 4,
		random:   rand.New(rand.NewPCG(seed, 2)),
		running:  make([]float64, c.backends),
	}
}

// faultAt returns the fault of server i at a time, and how long it still lasts.
func (s *servers) faultAt(i int, now float64) (f fault, left float64) {
	if p, left := s.cell.phaseAt(now); i == 0 && p == duringFault {
		return s.cell.fault, left
	}
	return calm, 0
}

// begin starts a call on server i. The answer includes the caller's timeout. Pass it to end afterwards.
func (s *servers) begin(i int, now float64) answer {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := answer{
		takes:  s.cell.drawLength(s.random) * max(1, s.running[i]/s.capacity),
		header: 0.01 + 0.02*s.random.Float64(),
		load:   1,
	}
	atOnce := min(a.takes/10, 0.005)
	switch f, left := s.faultAt(i, now); {
	case f == failing, f == flaky && s.random.IntN(2) == 0, s.noise > 0 && s.random.Float64() < s.noise:
		a.takes, a.err = atOnce, errFailed
	case f == slow:
		a.takes, a.header, a.load = 10*a.takes, 10*a.header, 0
	case f == hangs && s.cell.timeout == never: // until the server is restarted
		a.takes, a.err, a.load = left+a.header, errFailed, 0
	case f == hangs:
		a.takes, a.load = never, 0
	case f == dead:
		a.takes, a.err = 0.0005, errRefused
	case f == throttles:
		a.takes, a.err = atOnce, errThrottled
	}
	if a.takes > s.cell.timeout {
		a.takes, a.err = s.cell.timeout, context.DeadlineExceeded
	}
	s.running[i] += a.load
	return a
}

func (s *servers) end(i int, a answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[i] -= a.load
}

// sendsHeader reports whether the call is a stream that gets its header before it ends.
func (s *servers) sendsHeader(a answer) bool { return s.cell.shape == stream && a.header < a.takes }
