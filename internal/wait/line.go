package wait

import (
	"context"
	"sync/atomic"
	"time"
)

// A Line is like a [Turn], for work that calls a function of the user and may run twice at a time. The zero
// value is free. It is safe for concurrent use.
//
// Such a function can hang until its context ends, even after a fault. If the newest caller got the turn and
// hung, all other callers would wait until its context ends. So a Line always gives the turn to the oldest caller.
// After a failed turn, one new caller tries the work early: it works beside the holder of the turn, before it waits.
type Line struct {
	turn      Turn
	early     Turn        // taken during an early attempt
	hasFailed atomic.Bool // the previous holder of the turn has failed, and no caller has tried early since
}

// EarlyTimeout is the timeout that an early attempt must give to the user's function. A call that hangs may hold
// something that the turns need, such as the only connection. It is above the default timeout of ratelimit/redis.
const EarlyTimeout = 2 * time.Second

// TryTake takes the turn if it is free.
func (l *Line) TryTake() bool {
	if !l.turn.TryTake() {
		return false
	}
	l.hasFailed.Store(false) // this caller is fresh
	return true
}

// Take waits for the turn. It returns false if ctx ends first, or has ended already.
//
// Before it waits, Take may call tryEarly. If that is done, the caller needs no turn, and Take returns false.
func (l *Line) Take(ctx context.Context, tryEarly func() (done bool)) bool {
	if ctx.Err() != nil {
		return false
	}
	if l.TryTake() {
		return true
	}
	return !l.isDoneEarly(tryEarly) && l.turn.Take(ctx)
}

// isDoneEarly calls try if an early attempt is due, and no other one is under way.
func (l *Line) isDoneEarly(try func() (done bool)) bool {
	if !l.hasFailed.Load() || !l.early.TryTake() {
		return false
	}
	defer l.early.Pass(true)
	return l.hasFailed.Swap(false) && try()
}

// Pass ends a turn, and says whether its work has succeeded.
func (l *Line) Pass(succeeded bool) {
	l.hasFailed.Store(!succeeded)
	l.turn.Pass(true) // in order
}

// Close waits until no work is under way, and lets none begin afterwards. It may be called only once.
func (l *Line) Close() {
	l.early.Take(context.Background())
	l.turn.Take(context.Background())
}
