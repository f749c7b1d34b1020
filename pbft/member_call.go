package pbft

import (
	"context"
	"errors"
	"time"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport"
)

// These times double with each attempt.
const (
	firstCallTimeout = time.Second           // until a call is repeated
	firstCallPause   = 50 * time.Millisecond // between two attempts
	bulkReplyTimeout = 8 * time.Second       // for a bulk reply that the member is known to have
	maxCallDoublings = 4
)

// repeatKey is in the metadata of a call if an earlier call with the same request is still open.
const repeatKey = "pbft-repeat"

// A memberCall sends one request of a client to one member.
//
// A call without a response may be lost, or its reply may still be arriving. So it stays open while
// the client repeats it, and the member sends no bulk reply to the repetitions.
type memberCall struct {
	transport     transport.Transport
	member        int
	name, service string
	body          []byte
	responses     chan<- response
}

// run returns when ctx ends. It also repeats a call that was answered, because the answer to an
// expired request can change.
func (m *memberCall) run(ctx context.Context) {
	for doublings := 0; ; doublings = min(doublings+1, maxCallDoublings) {
		answer, err := m.callAndRepeat(ctx, doublings)
		m.report(ctx, answer, err)
		if !wait.Slept(ctx, firstCallPause<<doublings) {
			return
		}
	}
}

func (m *memberCall) timeout(doublings int) time.Duration {
	return firstCallTimeout<<doublings + repeatDelay(len(m.body), time.Second)
}

func (m *memberCall) callAndRepeat(ctx context.Context, doublings int) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	repeated := make(chan struct{})
	timer := time.AfterFunc(m.timeout(doublings), func() {
		defer close(repeated)
		m.repeatUntilBulkReply(ctx, doublings)
		wait.Slept(ctx, bulkReplyTimeout<<doublings)
		cancel(errNoAnswer)
	})
	answer, err := m.transport.Call(ctx, m.name, m.service, m.body)
	cancel(nil)
	if !timer.Stop() {
		<-repeated
	}
	return answer, err
}

func (m *memberCall) repeatUntilBulkReply(ctx context.Context, doublings int) {
	ctx = transport.WithMetadata(ctx, transport.Metadata{repeatKey: "1"})
	for wait.Slept(ctx, firstCallPause<<doublings) {
		doublings = min(doublings+1, maxCallDoublings)
		attempt, cancel := context.WithTimeout(ctx, m.timeout(doublings))
		answer, err := m.transport.Call(attempt, m.name, m.service, m.body)
		cancel()
		if errors.Is(err, errBulkResponse) {
			return
		}
		m.report(ctx, answer, err)
	}
}

func (m *memberCall) report(ctx context.Context, answer []byte, err error) {
	select {
	case m.responses <- response{m.member, answer, err}:
	case <-ctx.Done():
	}
}
