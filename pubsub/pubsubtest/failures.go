package pubsubtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

func failureTests() []test {
	return []test{
		{"RetryWaitsAndKeepsTheOrder", retryWaitsAndKeepsTheOrder},
		{"RetryDoesNotStopTheGroup", retryDoesNotStopTheGroup},
		{"PoisonMessagesBecomeDeadLettersOnce", poisonMessagesBecomeDeadLettersOnce},
		{"DeadLettersKeepOrderAndReason", deadLettersKeepOrderAndReason},
		{"RedeliverReachesOneGroupOnce", redeliverReachesOneGroupOnce},
		{"RedeliverInsideTheLoopEnds", redeliverInsideTheLoopEnds},
		{"LeaseIsRenewed", leaseIsRenewed},
		{"LateResultIsIgnored", lateResultIsIgnored},
		{"LostLeasesCountAsDeliveries", lostLeasesCountAsDeliveries},
		{"RestartBetweenWorkAndResult", restartBetweenWorkAndResult},
	}
}

func retryWaitsAndKeepsTheOrder(f *fixture) {
	f.append("k", "k")
	group := newGroup(4)
	group.Backoff = retry.Constant(moment)
	c := f.consume(group, nil)
	d := c.want(1)
	for i, failure := range []struct {
		err  error
		wait time.Duration
	}{
		{errHandler, moment},
		{fmt.Errorf("wrapped: %w", retry.After(errHandler, 2*moment)), 2 * moment},
		{retry.After(errHandler, 0), moment},
	} {
		failed := time.Now()
		d.result <- failure.err
		d = c.want(1)
		equal(f, "Delivery", d.Delivery, i+2)
		if got, want := time.Since(failed), failure.wait; got < want-time.Millisecond {
			f.Errorf("retry after %v, want %v", got, want)
		}
	}
	d.result <- nil
	equal(f, "Delivery", c.want(2).Delivery, 1)
}

func retryDoesNotStopTheGroup(f *fixture) {
	longWaitHoldsOnlyItsKey(f, retry.After(errHandler, math.MaxInt64))
}

func postponementDoesNotStopTheGroup(f *fixture) {
	longWaitHoldsOnlyItsKey(f, pubsub.Postpone(errHandler, math.MaxInt64))
}

func longWaitHoldsOnlyItsKey(f *fixture, result error) {
	f.append("k", "k")
	c := f.consume(newGroup(1), nil)
	c.want(1).result <- result
	c.wantNothing()
	c.stop()
	f.restart()
	c = f.consume(newGroup(1), nil)
	c.wantNothing()
	f.append(distinctKeys(8)...)
	equal(f, "the failed key is delivered", c.next().Key == "k", false)
}

func poisonMessagesBecomeDeadLettersOnce(f *fixture) {
	const poisoned = 20
	f.append(distinctKeys(poisoned)...)
	f.append(distinctKeys(poisoned)...)
	group := newGroup(4)
	group.MaxDeliveries, group.Window = 3, poisoned/2
	f.consume(group, func(_ context.Context, m pubsub.Message) error {
		switch {
		case m.Offset > poisoned:
			return nil
		case m.Offset%2 == 0:
			panic(errHandler)
		}
		return errHandler
	})
	seen := map[pubsub.Offset]bool{}
	for _, d := range f.deadLetters(poisoned) {
		if seen[d.Offset] || d.Offset > poisoned || d.Delivery != 3 || !strings.Contains(d.Reason, errHandler.Error()) {
			f.Errorf("unexpected dead letter %+v", d)
		}
		seen[d.Offset] = true
	}
}

func deadLettersKeepOrderAndReason(f *fixture) {
	c := f.consume(newGroup(3), nil)
	reasons := []string{strings.Repeat("x", 100*pubsub.MaxReason), "two\r\nlines ", ""}
	var running []delivery
	for range reasons {
		f.append("")
		running = append(running, c.next())
	}
	for i, reason := range reasons {
		running[2-i].result <- retry.Permanent(errors.New(reason))
		f.waitForStatus(func(s pubsub.Status) bool { return s.DeadLetters == i+1 })
	}
	c.stop()
	f.restart()
	for i, letter := range f.deadLetters(3) {
		f.wantMessage(letter.Message, running[2-i].Message)
		equal(f, "Reason", letter.Reason, reasons[i][:min(len(reasons[i]), pubsub.MaxReason)])
		equal(f, "Delivery", letter.Delivery, 1)
	}
}

func redeliverReachesOneGroupOnce(f *fixture) {
	f.append("k", "k")
	c := f.consume(newGroup(1), reject)
	letters := f.deadLetters(2)
	c.stop()
	results := make(chan error, 4)
	for range cap(results) {
		go func() { results <- letters[0].Redeliver(f.ctx) }()
	}
	failed := 0
	for range cap(results) {
		if err := <-results; err != nil {
			f.wantError("Redeliver", err, pubsub.ErrNotFound)
			failed++
		}
	}
	equal(f, "failed calls of Redeliver", failed, cap(results)-1)
	f.wantError("Discard after Redeliver", letters[0].Discard(f.ctx), pubsub.ErrNotFound)
	f.must(letters[1].Discard(f.ctx))
	f.wantError("Redeliver after Discard", letters[1].Redeliver(f.ctx), pubsub.ErrNotFound)

	f.restart()
	f.waitForStatus(func(s pubsub.Status) bool { return s.Waiting == 1 && s.Oldest == 1 && s.DeadLetters == 0 })
	c = f.consume(newGroup(4), nil)
	for i, result := range []error{errHandler, nil} {
		d := c.want(1)
		f.wantMessage(d.Message, letters[0].Message)
		equal(f, "Delivery", d.Delivery, i+1)
		d.result <- result
	}
	f.deadLetters(0)
	f.wantOffsets(nil, 1, 2)
}

func redeliverInsideTheLoopEnds(f *fixture) {
	f.append("a", "b", "c")
	f.consume(newGroup(1), reject)
	f.deadLetters(3)
	count := 0
	for letter, err := range f.broker.DeadLetters(f.ctx, topic, groupName) {
		f.must(err)
		if count++; count > 3 {
			break
		}
		f.must(letter.Redeliver(f.ctx))
		equal(f, "newest dead letter", f.deadLetters(3)[2].Offset, letter.Offset)
		f.wantError("Discard after Redeliver", letter.Discard(f.ctx), pubsub.ErrNotFound)
	}
	equal(f, "dead letters", count, 3)
}

// shortLeaseGroup returns a group whose leases can end during a test. A slow machine can
// lose such a lease at any time, so the tests allow additional deliveries.
func shortLeaseGroup() pubsub.Group {
	group := newGroup(1)
	group.Lease, group.MaxDeliveries = 400*time.Millisecond, math.MaxInt
	return group
}

func leaseIsRenewed(f *fixture) {
	f.append("k")
	group := shortLeaseGroup()
	for range 2 { // the idle consumer would get the message of a lost lease
		f.consume(group, func(ctx context.Context, _ pubsub.Message) error {
			select {
			case <-time.After(2 * group.Lease):
			case <-ctx.Done():
			}
			return ctx.Err()
		})
	}
	f.deadLetters(0)
}

func lateResultIsIgnored(f *fixture) {
	for i, result := range []error{nil, errHandler, retry.Permanent(errHandler)} {
		f.append("k", "k")
		offset := pubsub.Offset(2*i + 1)
		group := shortLeaseGroup()
		group.Name, group.Start, group.MaxRun = fmt.Sprint("group-", i), offset, moment
		slow := f.consume(group, nil)
		late := slow.want(offset)
		receive(f, "the end of the handler's context", late.ctx.Done())
		f.wantError("cause", context.Cause(late.ctx), pubsub.ErrLeaseLost)
		slow.cancel()

		group.MaxRun = 0
		other := f.consume(group, nil)
		d := other.want(offset)
		late.result <- result
		slow.wantResult(context.Canceled)
		status, err := f.broker.Status(f.ctx, topic, group.Name)
		f.must(err)
		equal(f, "unsettled messages", status.Unsettled(), 2)
		equal(f, "dead letters", status.DeadLetters, 0)
		equal(f, "Delivery has grown", d.Delivery > late.Delivery, true)
	}
}

func lostLeasesCountAsDeliveries(f *fixture) {
	f.append("k")
	group := shortLeaseGroup()
	group.Concurrent, group.MaxDeliveries, group.MaxRun = 3, 2, moment
	f.consume(group, nil) // its handlers never return
	letter := f.deadLetters(1)[0]
	equal(f, "Delivery", letter.Delivery, 2)
	equal(f, "Reason", letter.Reason, pubsub.ErrLeaseLost.Error())
}

func restartBetweenWorkAndResult(f *fixture) {
	f.append("k", "k")
	before := f.consume(shortLeaseGroup(), nil).want(1)
	f.restart()
	after := f.consume(shortLeaseGroup(), nil).want(1)
	receive(f, "the end of the first handler's context", before.ctx.Done())
	equal(f, "Delivery has grown", after.Delivery > before.Delivery, true)
}
