package migrating

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	success       = "success"
	shortOutage   = "short outage"
	lastingOutage = "lasting outage"
	cancellation  = "cancellation"
	endedContext  = "ended context"
	burst         = "burst"
)

var situations = []situation{
	{name: success, callers: 1, calls: 40, randomRuns: 1},
	{name: shortOutage, callers: 1, calls: 40, randomRuns: 150, outage: 2 * time.Second},
	{name: lastingOutage, callers: 1, calls: 40, randomRuns: 4, outage: 1000 * time.Hour},
	{name: cancellation, callers: 1, calls: 40, randomRuns: 1, cancel: func(f func()) { time.AfterFunc(latency/2, f) }},
	{name: endedContext, callers: 1, calls: 40, randomRuns: 1, cancel: func(f func()) { f() }},
	{name: burst, callers: 500, calls: 1, randomRuns: 1},
}

const (
	latency = 10 * time.Millisecond  // of the service
	pause   = 247 * time.Millisecond // between two calls; it keeps them off the instants at which timers fire
)

type situation struct {
	name       string
	callers    int
	calls      int // of each caller
	randomRuns int // how many runs give a stable average despite jitter
	outage     time.Duration
	cancel     func(cancel func()) // decides when the context of a call ends
}

// A program sets up a client of the service.
type program func(t *testing.T, s *service) client

type client func(ctx context.Context) error

// An outcome has the sums of all runs of a program.
type outcome struct {
	errors         atomic.Int64
	attempts       atomic.Int64 // calls of the service
	millis         atomic.Int64 // the time in the client
	notices        atomic.Int64 // what callbacks have reported
	falseSuccesses atomic.Int64 // successes of the client minus those of the service
}

func (o *outcome) String() string {
	return fmt.Sprintf("%d errors, %d attempts, %d ms, %d notices, %d false successes",
		o.errors.Load(), o.attempts.Load(), o.millis.Load(), o.notices.Load(), o.falseSuccesses.Load())
}

func (s situation) run(t *testing.T, p program, o *outcome) {
	c := p(t, &service{outcome: o, downUntil: time.Now().Add(s.outage)})
	var callers sync.WaitGroup
	for range s.callers {
		callers.Go(func() {
			for range s.calls {
				s.call(c, o)
				time.Sleep(pause)
			}
		})
	}
	callers.Wait()
	synctest.Wait()
}

func (s situation) call(c client, o *outcome) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if s.cancel != nil {
		s.cancel(cancel)
	}
	start := time.Now()
	if c(ctx) != nil {
		o.errors.Add(1)
	} else {
		o.falseSuccesses.Add(1)
	}
	o.millis.Add(time.Since(start).Round(time.Millisecond).Milliseconds())
}

var errDown = errors.New("the service is down")

type service struct {
	*outcome
	downUntil time.Time
}

func (s *service) call(ctx context.Context) error {
	s.attempts.Add(1)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(latency):
	}
	if time.Now().Before(s.downUntil) {
		return errDown
	}
	s.falseSuccesses.Add(-1)
	return nil
}

// T is the page's name for the result of a call.
type T struct{}
