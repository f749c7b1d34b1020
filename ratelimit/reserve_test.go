package ratelimit_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

func TestReserveDelay(t *testing.T) {
	l := newLimiter(t, ratelimit.Per(10, time.Second), 2)
	reserve := func(n int, want time.Duration) *ratelimit.Reservation {
		t.Helper()
		r := l.ReserveN(start, n)
		require.True(t, r.OK())
		require.Equal(t, want, r.DelayFrom(start))
		return r
	}
	reserve(1, 0)
	reserve(1, 0)
	r := reserve(2, 200*ms)
	reserve(1, 300*ms)
	require.Equal(t, 50*ms, r.DelayFrom(after(150*ms)))
	require.Zero(t, r.DelayFrom(after(time.Hour)))
	require.False(t, l.AllowN(after(300*ms), 1), "the token of this time is reserved")
	require.True(t, l.AllowN(after(400*ms), 1))
}

func TestReserveHasAMaximumDelay(t *testing.T) {
	limit := ratelimit.Per(9_999_991, time.Second)
	l := newLimiter(t, limit, limit.Events)
	seconds := 0
	for n := limit.Events; n > 0; n /= 2 {
		for l.ReserveN(start, n).OK() {
			seconds++
			require.Less(t, seconds, 2000)
		}
	}
	require.Greater(t, seconds, 9*60)
	require.False(t, l.AllowN(after(8*time.Minute), 1))
	require.True(t, l.AllowN(after(time.Hour), limit.Events), "the bucket is full again")
}

func TestCancelGivesTokensBack(t *testing.T) {
	l := newLimiter(t, ratelimit.Per(10, time.Second), 2)
	require.True(t, l.AllowN(start, 2))
	r := l.ReserveN(start, 1)
	require.Equal(t, 100*ms, r.DelayFrom(start))
	r.CancelAt(start)
	require.Equal(t, 100*ms, l.ReserveN(start, 1).DelayFrom(start), "the latest reservation is given back completely")

	none := l.ReserveN(start, 3)
	require.False(t, none.OK())
	none.CancelAt(start)
	require.Equal(t, 200*ms, l.ReserveN(start, 1).DelayFrom(start), "a reservation that is not OK gives nothing back")
}

func TestCancelNeverGivesBackTooMuch(t *testing.T) {
	limit := ratelimit.Per(10, time.Second)
	t.Run("twice", func(t *testing.T) {
		l := newLimiter(t, limit, 5)
		require.True(t, l.AllowN(start, 3))
		r := l.ReserveN(start, 1)
		r.CancelAt(start)
		r.CancelAt(start)
		require.True(t, l.AllowN(start, 2))
		require.False(t, l.AllowN(start, 1))
	})
	t.Run("with a later reservation", func(t *testing.T) {
		l := newLimiter(t, limit, 1)
		require.True(t, l.AllowN(start, 1))
		middle := l.ReserveN(start, 1)
		require.Equal(t, 200*ms, l.ReserveN(start, 1).DelayFrom(start))
		middle.CancelAt(start)
		require.Equal(t, 300*ms, l.ReserveN(start, 1).DelayFrom(start), "the event at 200 ms keeps its time")
	})
	t.Run("after the tokens have come back and were taken again", func(t *testing.T) {
		l := newLimiter(t, limit, 10)
		first := l.ReserveN(start, 10)
		require.True(t, l.AllowN(after(500*ms), 5), "half of the tokens have come back")
		first.CancelAt(after(600 * ms))
		require.LessOrEqual(t, l.Decide(after(600*ms), 0).Remaining, 6, "5 of 10 tokens were taken 100 ms ago")
	})
	t.Run("never more than the burst", func(t *testing.T) {
		l := newLimiter(t, limit, 5)
		r := l.ReserveN(start, 5)
		r.CancelAt(after(time.Hour))
		require.Equal(t, 5, l.Decide(after(time.Hour), 0).Remaining)
		require.True(t, l.AllowN(after(time.Hour), 5))
		require.False(t, l.AllowN(after(time.Hour), 1))
	})
	t.Run("at the same time, all tokens are given back", func(t *testing.T) {
		l := newLimiter(t, limit, 10)
		a, b := l.ReserveN(start, 2), l.ReserveN(start, 3)
		require.True(t, l.AllowN(start, 5))
		a.CancelAt(start)
		b.CancelAt(start)
		require.True(t, l.AllowN(start, 5))
		require.False(t, l.AllowN(start, 1))
	})
}

func TestSetLimitWithReservations(t *testing.T) {
	quick, slow := ratelimit.Per(100, time.Second), ratelimit.Per(1, time.Second)
	t.Run("the delay does not change", func(t *testing.T) {
		l := newLimiter(t, slow, 1)
		require.True(t, l.AllowN(start, 1))
		r := l.ReserveN(start, 1)
		require.NoError(t, l.SetLimitAt(start, quick, 1))
		require.Equal(t, time.Second, r.DelayFrom(start))
		require.False(t, l.AllowN(after(19*ms), 1), "2 tokens are missing, and each takes 10 ms")
		require.True(t, l.AllowN(after(20*ms), 1))
	})
	t.Run("cancel after the change", func(t *testing.T) {
		for _, limits := range [][2]ratelimit.Limit{{slow, quick}, {quick, slow}} {
			l := newLimiter(t, limits[0], 4)
			require.True(t, l.AllowN(start, 4))
			r := l.ReserveN(start, 2)
			require.NoError(t, l.SetLimitAt(start, limits[1], 4))
			require.NoError(t, l.SetLimitAt(start, limits[0], 4))
			require.NoError(t, l.SetLimitAt(start, limits[1], 4))
			r.CancelAt(start)
			one := limits[1].Period / time.Duration(limits[1].Events)
			require.False(t, l.AllowN(after(one-1), 1))
			require.True(t, l.AllowN(after(one), 1), "%v: both tokens are back", limits)
		}
	})
}

func TestReserveAndCancelKeepTheLimit(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 5))
		limit, burst := exactLimits[random.IntN(len(exactLimits))], 1+random.IntN(8)
		l := newLimiter(t, limit, burst)
		one := int64(max(1, limit.Period/time.Duration(limit.Events)))
		type reserved struct {
			r *ratelimit.Reservation
			event
		}
		var now time.Duration
		var events []event
		var reservations []reserved
		for range 400 {
			now += time.Duration(random.Int64N(one))
			n := 1 + random.IntN(burst)
			switch random.IntN(4) {
			case 0, 1:
				if l.AllowN(after(now), n) {
					events = append(events, event{now, n})
				}
			case 2:
				r := l.ReserveN(after(now), n)
				require.True(t, r.OK())
				reservations = append(reservations, reserved{r, event{now + r.DelayFrom(after(now)), n}})
			case 3:
				if len(reservations) > 0 {
					i := random.IntN(len(reservations))
					reservations[i].r.CancelAt(after(now))
					reservations = append(reservations[:i], reservations[i+1:]...)
				}
			}
		}
		for _, h := range reservations {
			events = append(events, h.event)
		}
		requireLimit(t, events, limit, burst)
	}
}

func TestReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(t, ratelimit.Per(1, time.Second), 1)
		require.Zero(t, l.Reserve().Delay())
		r := l.Reserve()
		time.Sleep(400 * ms)
		require.Equal(t, 600*ms, r.Delay())
		r.Cancel()
		require.Equal(t, 600*ms, l.Reserve().Delay())
	})
}

// After another refund and another event, the bucket is in the same state as after the
// reservation c. Even so, c is not the latest reservation, and cancelling it must not give
// back tokens that have already come back by themselves.
func TestCancelAfterRefundsAndEvents(t *testing.T) {
	l := newLimiter(t, ratelimit.Per(1, time.Second), 20)
	require.True(t, l.AllowN(start, 10))
	b, c := l.ReserveN(start, 5), l.ReserveN(start, 5)
	b.CancelAt(start)
	at := after(12 * time.Second) // the first ten are back
	require.True(t, l.AllowN(at, 5))
	c.CancelAt(at)
	require.False(t, l.AllowN(at, 16), "5 of 20 tokens were taken at the same time")
	require.LessOrEqual(t, l.Decide(at, 0).Remaining, 15)
}

// Like TestReserveAndCancelKeepTheLimit, but with pauses in which the bucket fills. Only then
// can tokens be given back twice.
func TestCancelWithPausesKeepsTheLimit(t *testing.T) {
	limit := ratelimit.Per(1, time.Second)
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 9))
		burst := 4 + random.IntN(6)
		l := newLimiter(t, limit, burst)
		type reserved struct {
			r *ratelimit.Reservation
			event
		}
		var now time.Duration
		var reservations []reserved
		for range 100 {
			if random.IntN(4) == 0 {
				now += time.Duration(random.IntN(burst)) * time.Second
			}
			if random.IntN(3) == 0 && len(reservations) > 0 {
				i := max(0, len(reservations)-1-random.IntN(6))
				reservations[i].r.CancelAt(after(now))
				reservations = append(reservations[:i], reservations[i+1:]...)
				continue
			}
			n := 1 + random.IntN(burst/2)
			if r := l.ReserveN(after(now), n); r.DelayFrom(after(now)) > 0 {
				r.CancelAt(after(now))
			} else {
				reservations = append(reservations, reserved{r, event{now, n}})
			}
		}
		events := make([]event, 0, len(reservations))
		for _, h := range reservations {
			events = append(events, h.event)
		}
		if len(events) > 0 {
			requireLimit(t, events, limit, burst)
		}
	}
}
