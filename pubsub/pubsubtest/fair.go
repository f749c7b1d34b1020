package pubsubtest

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

func fairTests() []test {
	return []test{
		{"RetriesGetALaterMessage", func(f *fixture) { repeatsGetALaterMessage(f, errHandler, 0) }},
		{"RejectionsGetALaterMessage", func(f *fixture) { repeatsGetALaterMessage(f, breaker.ErrOpen, 0) }},
		{"PostponementsGetALaterMessage", func(f *fixture) { repeatsGetALaterMessage(f, pubsub.Postpone(nil, 0), 2) }},
		{"RepeatPassesABacklog", repeatPassesABacklog},
		{"OneConsumerMakesTheGroupFair", oneConsumerMakesTheGroupFair},
	}
}

// waitForAccount returns a handler that fails until it has had the key "account". It takes longer
// than the shortest wait, so that one of several failing messages is always due.
func waitForAccount(failure error) pubsub.Handler {
	var exists atomic.Bool
	return func(_ context.Context, m pubsub.Message) error {
		if m.Key == "account" {
			exists.Store(true)
		}
		if exists.Load() {
			return nil
		}
		time.Sleep(moment / 2)
		return failure
	}
}

// newEndlessGroup returns a group with one handler that retries at once, and never gives up.
func newEndlessGroup() pubsub.Group {
	group := newGroup(1)
	group.Backoff, group.MaxDeliveries = retry.Constant(0), math.MaxInt
	return group
}

func repeatsGetALaterMessage(f *fixture, failure error, window int) {
	f.append("a", "b", "c", "d", "account")
	group := newEndlessGroup()
	group.Window = window
	f.consume(group, waitForAccount(failure))
	f.deadLetters(0)
}

func repeatPassesABacklog(f *fixture) {
	f.append("acme/a", "acme/b", "acme/c") // different tenants would take turns
	c := f.consume(newEndlessGroup(), nil)
	c.want(1).result <- errHandler
	c.want(1).result <- nil
	c.want(2)
}

func oneConsumerMakesTheGroupFair(f *fixture) {
	f.append("busy")
	fair := f.consume(newEndlessGroup(), nil)
	busy := fair.want(1)
	busy.result <- errHandler
	busy = fair.want(1) // this repeat uses the share of all repeats

	f.config.Fair, f.config.Tenants = false, false
	f.append("a", "b", "account")
	other := f.consume(newEndlessGroup(), waitForAccount(errHandler))
	f.waitForStatus(func(s pubsub.Status) bool { return s.Unsettled() == 1 })
	other.stop()
	fair.cancel()
	busy.result <- nil
	fair.wantResult(context.Canceled)

	f.append("old", "new")
	other = f.consume(newEndlessGroup(), nil)
	for range 3 {
		d := other.want(5)
		other.wantNothing()
		d.result <- errHandler
	}
	other.want(5).result <- nil
	other.want(6).result <- nil
	f.deadLetters(0)
}
