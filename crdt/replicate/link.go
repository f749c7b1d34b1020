package replicate

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport"
)

// A link admits the calls that fetch pieces from one peer, as its window allows.
type link struct {
	turn        semaphore // held while the pieces of one reply are admitted
	maxOpenings int       // calls for announced deltas, which are outside the window

	mu       sync.Mutex
	window   window
	flights  []*flight // the oldest first
	admitted time.Time // the newest flight
	changed  wait.Change
}

// A flight is a piece that has been admitted and has not arrived.
type flight struct {
	began    time.Time // its last attempt
	postpone func()    // restarts the timeout of that attempt
}

// newLink divides a quarter of the transport's calls between the window and the openings, and leaves
// the rest to other services.
func newLink(t transport.Transport) *link {
	const most = maxWindow + maxAnnounced
	calls := most
	if limit := service.MaxCalls(t); limit > 0 {
		calls = min(max(limit/4, 1), most)
	}
	openings := calls * maxAnnounced / most
	return &link{turn: make(semaphore, 1), maxOpenings: openings, window: newWindow(calls - openings)}
}

// estimate returns a copy of the window.
func (l *link) estimate() window {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.window
}

func (l *link) isBusy() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.flights) > 0
}

func (l *link) noteResponse(kind requestKind, took time.Duration, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case kind.fetchesData() && bytes >= minRateSample:
		l.window.notePiece(time.Now(), took, bytes)
		l.changed.Announce()
	case kind == askCursors || kind == askDeltas:
		l.window.noteRoundTrip(took)
	}
}

func (l *link) noteBatch(hasArrived bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.window.noteBatch(hasArrived)
}

// admit waits for room in the window. While a shrunken window drains, it still admits a piece now and
// then, so that the peer keeps the reply.
func (l *link) admit(ctx context.Context) (*flight, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	hasRoom := func() bool { return len(l.flights) < l.window.size || time.Since(l.admitted) > replyLifetime/2 }
	if err := l.await(ctx, hasRoom); err != nil {
		return nil, err
	}
	f := &flight{}
	l.flights = append(l.flights, f)
	l.admitted = time.Now()
	return f, nil
}

// finish ends a flight. The later ones may have waited behind it, so their timeouts start again.
func (l *link) finish(f *flight) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flights = slices.DeleteFunc(l.flights, func(other *flight) bool { return other == f })
	for _, other := range l.flights {
		if other.postpone != nil && !other.began.Before(f.began) {
			other.postpone()
		}
	}
	l.changed.Announce()
}

// withTimeout returns the context of one attempt. f is nil for a call outside the window.
func (l *link) withTimeout(ctx context.Context, f *flight, timeout time.Duration) (context.Context, context.CancelFunc) {
	if f == nil {
		return context.WithTimeout(ctx, timeout)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	l.mu.Lock()
	defer l.mu.Unlock()
	*f = flight{time.Now(), func() { timer.Reset(timeout) }}
	return ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		f.postpone = nil
		timer.Stop()
		cancel(nil)
	}
}

// backOff shrinks the window after a failed attempt, and waits until the flight, if any, is within it.
func (l *link) backOff(ctx context.Context, f *flight, failure error) error {
	var pause time.Duration
	l.mu.Lock()
	if errors.Is(failure, transport.ErrOverflow) {
		l.window.noteOverflow()
		pause = l.window.roundTrip() + l.window.pieceTime
	} else {
		l.window.noteTimeout()
	}
	l.mu.Unlock()
	wait.Slept(ctx, pause)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.await(ctx, func() bool { return slices.Index(l.flights, f) < l.window.size })
}

// await waits until done returns true. The caller holds mu, which await releases while it waits.
func (l *link) await(ctx context.Context, done func() bool) error {
	for ctx.Err() == nil && !done() {
		changed := l.changed.Next()
		l.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		l.mu.Lock()
	}
	return ctx.Err()
}
