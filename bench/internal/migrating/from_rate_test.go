package migrating

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/parley-go/parley/ratelimit"
)

const (
	lateRefund = "gives the token back even after its delay"
	keptDebt   = "the tokens that were used beyond the new burst must first come back at the new limit"
)

var fromRate = []translation{
	{name: "Allow", peer: limited(peerFast, allow), parley: limited(fast, allow)},
	{name: "AllowN", peer: limited(peerFast, allowThree), parley: limited(fast, allowThree)},
	{name: "Wait", peer: limited(peerFast, wait), parley: limited(fast, wait)},
	{name: "Every and Allow", peer: limited(peerSlow, allow), parley: limited(slow, allow)},
	{name: "Every and Wait", peer: limited(peerSlow, wait), parley: limited(slow, wait)},
	{
		name:   "Wait with a deadline",
		peer:   limited(peerFast, waitBriefly),
		parley: limited(fast, waitBriefly),
	},
	{
		name:   "Inf",
		peer:   limited(func() limiter { return rate.NewLimiter(rate.Inf, 1) }, wait),
		parley: limited(func() limiter { return must(ratelimit.New(ratelimit.Unlimited(), 1)) }, wait),
	},
	{
		name: "Reserve",
		peer: limited(peerSlow, reserveAndDefer),
		parley: limited(slow, func(_ context.Context, l *ratelimit.Limiter) bool {
			r := l.Reserve()
			if r.Delay() > 0 {
				r.Cancel()
				return false
			}
			time.Sleep(work)
			return true
		}),
	},
	{
		name: "a deferred Cancel",
		peer: limited(peerSlow, reserveAndDefer),
		parley: limited(slow, func(_ context.Context, l *ratelimit.Limiter) bool {
			r := l.Reserve()
			defer r.Cancel()
			return workIfDue(r.Delay())
		}),
		differences: differences{
			success:       {"fewer errors, more attempts, more time", lateRefund},
			shortOutage:   {"fewer errors, more attempts, more time", lateRefund},
			lastingOutage: {"more attempts, more time", lateRefund},
			cancellation:  {"more attempts, more time", lateRefund},
			endedContext:  {"more attempts, more time", lateRefund},
		},
	},
	{name: "SetLimit", peer: limited(peerLowered(0), allow), parley: limited(lowered(0), allow)},
	{
		name:   "SetLimit after a burst",
		peer:   limited(peerLowered(20), allow),
		parley: limited(lowered(20), allow),
		differences: differences{
			success:       {"more errors, fewer attempts, less time", keptDebt},
			shortOutage:   {"more errors, fewer attempts, less time", keptDebt},
			lastingOutage: {"fewer attempts, less time", keptDebt},
			cancellation:  {"fewer attempts, less time", keptDebt},
			endedContext:  {"fewer attempts", keptDebt},
		},
	},
	{
		name: "a map of limiters",
		peer: limited(func() func() bool {
			limiters := map[string]*rate.Limiter{"ann": peerFast(), "bob": peerFast()}
			return inTurns(func(user string) bool { return limiters[user].Allow() })
		}, ask),
		parley: limited(func() func() bool {
			return inTurns(must(ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: ratelimit.Per(100, time.Second), Burst: 20})).Allow)
		}, ask),
	},
}

func peerFast() *rate.Limiter  { return rate.NewLimiter(100, 20) }
func peerSlow() *rate.Limiter  { return rate.NewLimiter(rate.Every(time.Minute), 1) }
func fast() *ratelimit.Limiter { return must(ratelimit.New(ratelimit.Per(100, time.Second), 20)) }
func slow() *ratelimit.Limiter { return must(ratelimit.New(ratelimit.Per(1, time.Minute), 1)) }

// peerLowered and lowered take some tokens, and then lower the limit and the burst.
func peerLowered(taken int) func() limiter {
	return func() limiter {
		l := peerFast()
		l.AllowN(time.Now(), taken)
		l.SetLimit(2)
		l.SetBurst(5)
		return l
	}
}

func lowered(taken int) func() limiter {
	return func() limiter {
		l := fast()
		l.AllowN(time.Now(), taken)
		limit, burst := ratelimit.Per(2, time.Second), 5
		return must(l, l.SetLimit(limit, burst))
	}
}

// limiter has the methods that the page calls the same.
type limiter interface {
	Allow() bool
	AllowN(t time.Time, n int) bool
	Wait(ctx context.Context) error
}

func allow[L limiter](_ context.Context, l L) bool      { return l.Allow() }
func allowThree[L limiter](_ context.Context, l L) bool { return l.AllowN(time.Now(), 3) }
func wait[L limiter](ctx context.Context, l L) bool     { return l.Wait(ctx) == nil }
func ask(_ context.Context, allow func() bool) bool     { return allow() }

func waitBriefly[L limiter](ctx context.Context, l L) bool {
	ctx, cancel := context.WithTimeout(ctx, 1005*time.Millisecond)
	defer cancel()
	return wait(ctx, l)
}

const work = time.Millisecond // between a reservation and its deferred Cancel

func reserveAndDefer(_ context.Context, l *rate.Limiter) bool {
	r := l.Reserve()
	defer r.Cancel()
	return workIfDue(r.Delay())
}

func workIfDue(delay time.Duration) bool {
	if delay > 0 {
		return false
	}
	time.Sleep(work)
	return true
}

// inTurns asks for two users alternately.
func inTurns(allow func(user string) bool) func() bool {
	users := []string{"ann", "bob"}
	var calls atomic.Int64
	return func() bool { return allow(users[calls.Add(1)%2]) }
}

func limited[L any](newLimiter func() L, admit func(context.Context, L) bool) program {
	return func(_ *testing.T, s *service) client {
		l := newLimiter()
		return func(ctx context.Context) error {
			if !admit(ctx, l) {
				return errors.New("over the limit")
			}
			return s.call(ctx)
		}
	}
}
