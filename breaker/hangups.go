package breaker

import (
	"errors"
	"time"
)

// errClientGone goes with a Success whose HTTP client has not waited for the answer.
var errClientGone = errors.New("breaker: the client has gone")

// hangUps finds out whether the callers of an Adaptive cancel their calls because the answers come too
// late. That is all that an HTTP server sees of a client's timeout. Streams and long polls are also
// cancelled, but their length has nothing to do with the time that other calls take.
type hangUps struct {
	answerTime time.Duration // a moving average over the latest few calls that were answered

	// The calls of the current window that were cancelled.
	count      int
	latencySum time.Duration
}

func (h *hangUps) recordAnswer(latency time.Duration) { h.answerTime += (latency - h.answerTime) / 2 }

func (h *hangUps) recordHangUp(latency time.Duration) {
	h.count++
	h.latencySum += latency
}

// endWindow returns the time that answers take, if most calls of the window were cancelled after about
// that time. Otherwise it returns 0.
func (h *hangUps) endWindow(calls int) time.Duration {
	most := h.count > calls/2
	mean := h.latencySum / time.Duration(max(1, h.count))
	*h = hangUps{answerTime: h.answerTime}
	if most && (h.answerTime-mean).Abs() <= mean/4 {
		return h.answerTime
	}
	return 0
}
