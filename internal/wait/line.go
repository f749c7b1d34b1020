package wait

import (
	"container/list"
	"context"
	"sync/atomic"
)

// A Line is like a [Turn], for work that calls a function of the user and may run twice at a time. The zero
// value is free. It is safe for concurrent use.
//
// Such a function can hang until its context ends, even after a fault. A fresh waiter with the turn would then
// hold up all others for its whole timeout, or for ever. So the turns of a Line always go in order. After a
// failure, one new caller tries the work early, beside the holder of the turn. It keeps its place meanwhile,
// and its attempt ends when its turn comes.
type Line struct {
	turn          Turn
	hasFailed     atomic.Bool // the latest turn has failed, and nobody has tried early since
	isTryingEarly atomic.Bool
}

// TryTake takes the turn if it is free.
func (l *Line) TryTake() bool { return l.turn.TryTake() }

// Take waits for the turn. It returns false if ctx ends first, or has ended already.
//
// If tryEarly is not nil, Take may call it once while it waits. If that succeeds, the caller needs no turn, and
// Take returns false.
func (l *Line) Take(ctx context.Context, tryEarly func(context.Context) (succeeded bool)) bool {
	if ctx.Err() != nil {
		return false
	}
	place, isNext := l.turn.takeOrQueue(ctx)
	if place == nil {
		return true
	}
	// The turn of the next waiter comes so soon that it would end even a healthy attempt.
	if tryEarly != nil && !isNext && l.leaveAfterEarlySuccess(ctx, place, tryEarly) {
		return false
	}
	return l.turn.await(ctx, place)
}

// leaveAfterEarlySuccess makes an early attempt if one is due, and reports whether the waiter has left.
func (l *Line) leaveAfterEarlySuccess(ctx context.Context, place *list.Element, try func(context.Context) bool) bool {
	if !l.isTryingEarly.CompareAndSwap(false, true) {
		return false
	}
	defer l.isTryingEarly.Store(false)
	if !l.hasFailed.Swap(false) {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-place.Value.(*waiter).given:
			cancel()
		case <-ctx.Done():
		}
	}()
	mustLeave := true // also if try panics
	defer func() {
		if mustLeave {
			l.turn.leave(place)
		}
	}()
	mustLeave = try(ctx)
	return mustLeave
}

// Pass ends a turn, and says whether its work has succeeded.
func (l *Line) Pass(succeeded bool) {
	l.hasFailed.Store(!succeeded)
	l.turn.Pass(true) // in order
}
