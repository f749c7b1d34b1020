package ratelimit_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

// wrongTimes are how far a wrong time is ahead of the others.
var wrongTimes = []time.Duration{2 * time.Second, time.Hour, 60 * 24 * time.Hour, 80 * 365 * 24 * time.Hour}

// One event has a time in the future. The limiter goes on with the tokens that are left.
func TestOneTimeInTheFuture(t *testing.T) {
	for _, limit := range []ratelimit.Limit{ratelimit.Per(10, time.Second), ratelimit.Per(1_000_003, 100_000*time.Second)} {
		one := limit.Period / time.Duration(limit.Events)
		for _, ahead := range wrongTimes {
			l := newLimiter(t, limit, 5)
			w := newWindow(t, ratelimit.Per(5, time.Second), 5)
			for round := range 400 { // the clock must not overflow
				now := after(time.Duration(round) * 10 * time.Second)
				require.True(t, l.AllowN(now.Add(ahead), 1))
				require.Equal(t, 4, l.Decide(now, 0).Remaining, "%v ahead", ahead)
				require.True(t, l.AllowN(now, 4), "%v ahead", ahead)
				require.False(t, l.AllowN(now, 1), "%v ahead", ahead)
				require.True(t, l.AllowN(now.Add(one+1), 1), "%v ahead", ahead)

				require.True(t, w.AllowN(now.Add(ahead), 1))
				require.Equal(t, 4, w.Decide(now, 0).Remaining, "%v ahead", ahead)
				require.True(t, w.AllowN(now, 4), "%v ahead", ahead)
				require.False(t, w.AllowN(now, 1), "%v ahead", ahead)
				require.True(t, w.AllowN(now.Add(1300*ms), 5), "%v ahead", ahead)
			}
		}
	}
}

// In a Keyed, the bucket of that key is empty after a wrong time, and fills again.
func TestOneTimeInTheFutureOfAKey(t *testing.T) {
	for _, limit := range []ratelimit.Limit{ratelimit.Per(10, time.Second), ratelimit.Per(1_000_003, 100_000*time.Second)} {
		one := limit.Period / time.Duration(limit.Events)
		for _, ahead := range wrongTimes {
			for _, maxKeys := range []int{1, 10} { // with one key, the state of the others is in evictedTATs
				k := newKeyed(t, ratelimit.KeyedConfig{Limit: limit, Burst: 5, MaxKeys: maxKeys})
				require.True(t, k.AllowN(start, "b", 1))
				require.True(t, k.AllowN(after(ahead), "a", 1))
				for _, key := range []string{"b", "a", "b"} {
					k.AllowN(start, key, 1)
				}
				now := after(5*one + 5)
				require.True(t, k.AllowN(now, "a", 1), "%v, %v ahead", limit, ahead)
				require.True(t, k.AllowN(now.Add(one+1), "b", 1), "%v, %v ahead", limit, ahead)
			}
		}
	}
}

// The system's clock is set back. All limiters go on.
func TestClockIsSetBack(t *testing.T) {
	l := newLimiter(t, ratelimit.Per(1, time.Second), 2)
	k := newKeyed(t, ratelimit.KeyedConfig{Limit: ratelimit.Per(1, time.Second), Burst: 2})
	w := newWindow(t, ratelimit.Per(2, time.Second), 2)
	for hour := 100; hour > 0; hour-- {
		now := after(time.Duration(hour) * time.Hour)
		for i := range 10 {
			at := now.Add(time.Duration(2*i) * time.Second)
			l.AllowN(at, 2)
			k.AllowN(at, "k", 2)
			w.AllowN(at, 2)
			at = at.Add(2 * time.Second)
			require.Equal(t, 2, l.Decide(at, 0).Remaining)
			require.Equal(t, 2, k.Decide(at, "k", 0).Remaining)
			require.Equal(t, 2, w.Decide(at, 0).Remaining)
		}
	}
}

// In an overloaded process, seconds can pass after a goroutine has read the clock. Its old
// time must not make a limiter count these seconds twice.
func TestDelayedCallerAddsNoTokens(t *testing.T) {
	limit := ratelimit.Per(5, time.Second)
	for _, name := range []string{"Limiter", "Window", "Keyed", "key with a limit of its own"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newKeyed(t, ratelimit.KeyedConfig{Limit: limit, Burst: 5})
				require.NoError(t, k.SetKeyLimit("key with a limit of its own", limit, 5))
				allow := func(now time.Time, n int) bool { return k.AllowN(now, name, n) }
				switch name {
				case "Limiter":
					allow = newLimiter(t, limit, 5).AllowN
				case "Window":
					allow = newWindow(t, limit, 5).AllowN
				}
				for _, delay := range wrongTimes[:3] {
					old := time.Now()
					time.Sleep(delay)
					require.True(t, allow(time.Now(), 5))
					require.False(t, allow(old, 1))
					require.False(t, allow(time.Now(), 1), "after a delay of %v", delay)
				}
			})
		})
	}
}

// A request for 0 tokens at a time far in the future must not add tokens for earlier times.
// The same holds for a request for another key.
func TestTimesOutOfOrderAndFarApart(t *testing.T) {
	for _, limit := range []ratelimit.Limit{ratelimit.Per(1_000_003, time.Second), ratelimit.Per(777_777, time.Second)} {
		for _, far := range []time.Duration{time.Hour, 60 * 24 * time.Hour} {
			l := newLimiter(t, limit, 10)
			require.True(t, l.AllowN(start, 10))
			l.Decide(after(far), 0)
			require.False(t, l.AllowN(start, 1), "%v, %v ahead", limit, far)
			require.True(t, l.AllowN(after(far), 10))

			k := newKeyed(t, ratelimit.KeyedConfig{Limit: limit, Burst: 10, MaxKeys: 10})
			require.True(t, k.AllowN(start, "a", 10))
			require.True(t, k.AllowN(after(far), "b", 1))
			require.False(t, k.AllowN(start, "a", 1), "%v, %v ahead", limit, far)
			require.True(t, k.AllowN(after(far), "a", 10))
		}
	}
}
