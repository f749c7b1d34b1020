package mem

import (
	"context"
	"fmt"
	"time"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport"
)

const (
	// The largest number of running handlers for the calls from one node to another.
	maxCalls = 4096
	// The bytes in the large requests of these handlers, beyond which large calls wait.
	maxRequestBytes = 256 << 20
	// The largest request that never waits. maxCalls limits the bytes of such requests.
	maxSmallRequest = 16 << 10
	// How long calls wait while no handler of a large request returns. The handlers may be waiting
	// for these very calls.
	maxStall = 4 * time.Second
)

func (c *call) isLarge() bool { return c.size > maxSmallRequest }

// admit makes c a pending call. Large calls wait for room, in the order of their arrival.
func (l *link) admit(ctx context.Context, c *call) error {
	if c.isLarge() {
		select {
		case l.turn <- struct{}{}:
			defer func() { <-l.turn }()
		case <-ctx.Done():
			return transport.ContextError(ctx)
		}
	}
	for {
		retryAfter, err := l.tryAdmit(c)
		if err != nil {
			return l.failure(err, c.service)
		}
		if retryAfter == 0 {
			return nil
		}
		select {
		case <-l.wake:
		case <-time.After(retryAfter):
		case <-ctx.Done():
			return transport.ContextError(ctx)
		}
	}
}

// tryAdmit makes c a pending call, or returns the longest time that c has to wait. After maxStall,
// only the requests whose callers have given up count against the limit.
func (l *link) tryAdmit(c *call) (retryAfter time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.ended != nil:
		return 0, callerror.WithNotSent(l.ended, true)
	case l.handlers == maxCalls:
		return 0, fmt.Errorf("%w: %d calls are in flight", transport.ErrOverflow, maxCalls)
	case !c.isLarge():
	case l.requestBytes+c.size <= maxRequestBytes:
		l.fullSince = time.Time{}
	default:
		if l.fullSince.IsZero() {
			l.fullSince = time.Now()
		}
		if left := maxStall - time.Since(l.fullSince); left > 0 {
			return left, nil
		}
		if l.abandonedBytes()+c.size > maxRequestBytes {
			return 0, fmt.Errorf("%w: the requests of calls that have ended would have more than %d bytes", transport.ErrOverflow, maxRequestBytes)
		}
	}
	l.handlers++
	if c.isLarge() {
		l.requestBytes += c.size
	}
	c.slot = len(l.pending)
	l.pending = append(l.pending, c)
	l.to.workers.running.Add(1)
	return 0, nil
}

// makeRoom stops counting a large request. A link that has stalled stays open until a call finds
// room, or else each round of nested calls would wait again. Called with l.mu held.
func (l *link) makeRoom(size int) {
	l.requestBytes -= size
	if time.Since(l.fullSince) < maxStall {
		l.fullSince = time.Time{}
	}
	wait.Wake(l.wake)
}

// abandonedBytes returns the part of requestBytes whose callers have given up. Called with l.mu held.
func (l *link) abandonedBytes() int {
	abandoned := l.requestBytes
	for _, c := range l.pending {
		if c.isLarge() {
			abandoned -= c.size
		}
	}
	return abandoned
}
