package raft

import (
	"time"

	"github.com/parley-go/parley/internal/jsonerror"
)

// retryFactor times the election timeout is the pause before a node repeats background work. If
// the work takes longer than an election timeout, the pause is retryFactor times that duration.
const retryFactor = 10

// backgroundWork is the state of work that has no caller to report to, such as a snapshot. A
// failure stays until the work succeeds, and the node repeats the work until then.
type backgroundWork struct {
	failure   error
	running   bool
	began     time.Duration // the latest attempt
	succeeded time.Duration // the end of the latest attempt without an error
	notBefore time.Duration // the end of the pause
}

// isDue reports whether to repeat the work now.
func (w *backgroundWork) isDue(now time.Duration) bool {
	return w.failure != nil && !w.running && now >= w.notBefore
}

func (w *backgroundWork) begin(now time.Duration) { w.running, w.began = true, now }

// finish records the result of an attempt. A pause also follows the success of a repetition, because
// its result may turn out to be damaged again.
func (w *backgroundWork) finish(now, election time.Duration, err error) {
	if err != nil || w.failure != nil {
		w.notBefore = now + retryFactor*max(election, now-w.began)
	}
	if err == nil {
		w.succeeded = now
	}
	w.running, w.failure = false, jsonerror.Wrap(err)
}

// invalidate records that a result is damaged, which was the newest one at the time since. It
// reports whether that is news.
func (w *backgroundWork) invalidate(since time.Duration, err error) bool {
	if w.failure != nil || since < w.succeeded {
		return false
	}
	w.failure = jsonerror.Wrap(err)
	return true
}
