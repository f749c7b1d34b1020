package ratelimit

import (
	"cmp"
	"context"

	"github.com/parley-go/parley/internal/validate"
)

// LeakyConfig configures a Leaky. The zero value lets up to 100 callers wait.
type LeakyConfig struct {
	// Queue is how many callers can wait at the same time: 1 to 1,000,000. A longer queue
	// denies fewer callers, but each of them can wait for as long as Queue events take.
	// For a batch, leave room for all workers. Default 100.
	Queue int
}

// A Leaky is a leaky bucket that works as a queue. Events leave it one by one, evenly
// spaced at the limit. Callers that come faster wait in order, and are denied if the
// queue is full. Use it in front of a resource that cannot take bursts. After a pause of
// the process, however, all callers that are due leave together. All methods are
// safe for concurrent use, and there is nothing to close.
type Leaky struct {
	limiter *Limiter
	queue   int
}

// NewLeaky returns a Leaky with an empty queue. The error names the value that is out
// of bounds.
func NewLeaky(limit Limit, config LeakyConfig) (*Leaky, error) {
	config.Queue = cmp.Or(config.Queue, 100)
	check := validate.New(ErrInvalid, "LeakyConfig")
	check.Field(config.Queue >= 1 && config.Queue <= 1_000_000, "Queue", config.Queue, "from 1 to 1000000, or 0 for 100")
	if err := check.Err(); err != nil {
		return nil, err
	}
	l, err := New(limit, 1)
	if err != nil {
		return nil, err
	}
	return &Leaky{l, config.Queue}, nil
}

// Wait blocks until the event may happen. If the queue is full, it returns at once: a
// *LimitedError if the wait would also exceed the deadline of ctx, and otherwise ErrFull.
// The other errors are those of Limiter.Wait. In a sustained overload, at most Queue
// shed callers block beside those in the queue, and further ones get their error at once.
func (l *Leaky) Wait(ctx context.Context) error { return l.limiter.wait(ctx, 1, l.queue) }

// SetLimit changes the limit, also for the callers that are waiting. The error is that
// of New.
func (l *Leaky) SetLimit(limit Limit) error { return l.limiter.SetLimit(limit, 1) }

// Waiting returns how many callers are waiting in the queue, which shed callers do not join.
func (l *Leaky) Waiting() int {
	l.limiter.lock()
	defer l.limiter.mu.Unlock()
	return l.limiter.waiters.length
}
