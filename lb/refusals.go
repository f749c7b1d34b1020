package lb

import (
	"errors"
	"time"

	"github.com/parley-go/parley/internal/callerror"
)

// maxFailedDials is after how many backends without a connection RoundTripper gives up. It bounds
// the dials and the time of a request while the whole service is down.
const maxFailedDials = 6

// refusals are the backends that have refused one attempt of a request: see isRefusal.
type refusals struct {
	backends    Tried
	failedDials int
	byGuard     bool // a guard has refused the call to a backend that seems to work
	failsOver   bool // a failed dial does not end the attempt
	tookEjected bool // only ejected backends are left
}

// refusedBy makes the next Pick choose another backend than this one.
func (r *Request) refusedBy(be *backend, err error) {
	if r.refused == nil {
		r.refused = new(refusals)
	}
	r.refused.backends.add(be)
	if !callerror.IsRejected(err) {
		r.refused.failedDials++
		if r.Tried != nil {
			r.Tried.dialFailed.Store(true)
		}
		return
	}
	seemsBroken := r.refused.tookEjected || be.unreachable.Load() || errors.Is(err, callerror.ErrBreakerOpen)
	if !seemsBroken {
		r.refused.byGuard = true
	}
}

// refusalToReturn chooses the error for the case that all backends refuse. It prefers a failed
// connection to the refusal of a guard, because package retry tries again only after the former. But
// if the rate limit of a working backend has named a time to try again, an ejected backend does not
// hide that.
func (r *refusals) refusalToReturn(earlier, latest error) error {
	switch {
	case earlier == nil:
		return latest
	case !callerror.IsRejected(earlier) && callerror.IsRejected(latest):
		return earlier
	case r.byGuard && r.tookEjected && asksToWait(earlier):
		return earlier
	}
	return latest
}

// asksToWait reports whether package retry would wait as long as err says.
func asksToWait(err error) bool {
	e, ok := callerror.Find[interface{ RetryAfter() time.Duration }](err)
	return ok && e.RetryAfter() > 0 && !errors.Is(err, callerror.ErrBreakerOpen)
}

// failedDials returns to how many backends the attempt could not connect.
func (r *Request) failedDials() int {
	if r.refused == nil {
		return 0
	}
	return r.refused.failedDials
}

// followsFailedDial reports whether a dial of this attempt, or of an earlier one, has failed.
func (r *Request) followsFailedDial() bool {
	return r.failedDials() > 0 || r.Tried != nil && r.Tried.dialFailed.Load()
}

// refusedBackends returns the backends that have refused the attempt, or nil if none has.
func (r *Request) refusedBackends() *Tried {
	if r.refused == nil {
		return nil
	}
	return &r.refused.backends
}
