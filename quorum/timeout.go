package quorum

import (
	"context"
	"sync"
	"time"
)

// A lazyTimeout is the result of context.WithDeadline, which it calls only when someone wants to know
// more than that the context has not ended. Nothing waits for the context of most rounds that read,
// so these need no timer, and do not lock the context of the node. It is safe for concurrent use.
type lazyTimeout struct {
	parent   context.Context // has no deadline
	deadline time.Time

	mu        sync.Mutex
	cancelled bool               // guarded by mu
	ctx       context.Context    // nil until it is needed; guarded by mu
	cancelCtx context.CancelFunc // guarded by mu
}

func (t *lazyTimeout) Deadline() (time.Time, bool) { return t.deadline, true }
func (t *lazyTimeout) Done() <-chan struct{}       { return t.context().Done() }
func (t *lazyTimeout) Value(key any) any           { return t.context().Value(key) }

func (t *lazyTimeout) Err() error {
	t.mu.Lock()
	untouched := t.ctx == nil && !t.cancelled
	t.mu.Unlock()
	if untouched && t.parent.Err() == nil && time.Until(t.deadline) > 0 {
		return nil
	}
	return t.context().Err()
}

// String keeps package fmt from reading fields that other goroutines change.
func (t *lazyTimeout) String() string { return "quorum.lazyTimeout" }

// context returns the real context. If that has several reasons to end by the first call, its cause
// is that of the parent, or else the deadline.
func (t *lazyTimeout) context() context.Context {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx == nil {
		t.ctx, t.cancelCtx = context.WithDeadline(t.parent, t.deadline)
		if t.cancelled {
			t.cancelCtx()
		}
	}
	return t.ctx
}

func (t *lazyTimeout) cancel() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancelled = true
	if t.ctx != nil {
		t.cancelCtx()
	}
}

// A timerPool uses timers again that have not fired. Each node has its own, because a timer belongs
// to one bubble of testing/synctest. It is safe for concurrent use.
type timerPool struct{ stopped sync.Pool }

func (p *timerPool) start(d time.Duration) *time.Timer {
	t, ok := p.stopped.Get().(*time.Timer)
	if !ok {
		return time.NewTimer(d)
	}
	t.Reset(d)
	return t
}

// stop stops a timer, which the caller must not use afterwards.
func (p *timerPool) stop(t *time.Timer) {
	if t.Stop() {
		p.stopped.Put(t)
	}
}
