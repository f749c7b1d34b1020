package breaker_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// defaults is the zero Config in a form that newBreaker leaves alone.
var defaults = breaker.Config{Consecutive: 20, OpenFor: 50 * time.Millisecond, MaxOpenFor: time.Minute}

// openAfterProbes returns a breaker without jitter whose last n probes have failed.
func openAfterProbes(t *testing.T, c breaker.Config, n int) *breaker.Breaker {
	c.DisableJitter = true
	b, err := breaker.New(c)
	require.NoError(t, err)
	do(t, b, 20, fail)
	for range n {
		time.Sleep(b.Stats().RetryAfter)
		do(t, b, 1, fail)
	}
	return b
}

func TestDefaultOpenTimeDoublesFrom50MillisecondsToAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for probes := range 14 {
			want := min(50*time.Millisecond<<probes, time.Minute)
			require.Equal(t, want, openAfterProbes(t, breaker.Config{}, probes).Stats().RetryAfter)
		}
	})
}

func TestRejectionsEndALongOpenTime(t *testing.T) {
	for name, tt := range map[string]struct {
		openFor, waited time.Duration
		rejections      int
		want            breaker.State
	}{
		"a second and 20 rejections": {0, time.Second, 20, breaker.HalfOpen},
		"too early":                  {0, time.Second - 1, 1000, breaker.Open},
		"too few rejections":         {0, time.Minute - 1, 19, breaker.Open},
		"OpenFor of a second":        {time.Second, 11 * time.Second, 1000, breaker.Open},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := openAfterProbes(t, breaker.Config{OpenFor: tt.openFor}, 15)
				for range tt.rejections {
					_, err := b.Acquire(t.Context())
					require.ErrorIs(t, err, breaker.ErrOpen)
				}
				time.Sleep(tt.waited)
				require.Equal(t, tt.want, b.State())
			})
		})
	}
}

func TestDefaultsSpareADeadService(t *testing.T) {
	for name, tt := range map[string]struct {
		traffic
		maxShare float64
	}{
		"quiet caller":    {traffic{config: defaults, rate: 1, dependency: failsAtOnce, to: time.Hour}, 0.1},
		"calls that hang": {traffic{config: defaults, rate: 100, dependency: timesOut(time.Second), to: time.Minute}, 0.05},
	} {
		t.Run(name, func(t *testing.T) {
			n := tt.run(t, 1)
			require.Less(t, float64(n.admitted), tt.maxShare*float64(n.admitted+n.rejected))
		})
	}
}

func TestDefaultsServeAWorkingService(t *testing.T) {
	longCalls := func(failing float64, length time.Duration) dependency {
		return refusesShare(failing, endsAfter(length, breaker.Success))
	}
	for name, tr := range map[string]traffic{
		"after an outage":   {rate: 100, dependency: changesAt(80*time.Second, failsAtOnce, answersQuickly), from: 82 * time.Second, to: 100 * time.Second},
		"sudden long calls": {rate: 50, dependency: changesAt(5*time.Second, answersQuickly, longCalls(0.1, 30*time.Second)), to: time.Minute},
		"extra probes fail": {rate: 2, dependency: changesAt(30*time.Second, failsAtOnce, longCalls(0.2, 5*time.Minute)), from: 10 * time.Minute, to: 30 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			tr.config = defaults
			require.Zero(t, tr.run(t, 1).rejected)
		})
	}
}

func TestAdaptiveDemandsMin(t *testing.T) {
	_, err := breaker.NewAdaptive(breaker.AdaptiveConfig{})
	require.ErrorIs(t, err, breaker.ErrInvalid)
	require.ErrorContains(t, err, "AdaptiveConfig.Min is 0")
	require.ErrorContains(t, err, "twice the usual number of concurrent calls")
}

// About 100 calls are in flight. A fifth take 10 s, and the others 20 ms.
func TestAdaptiveWithTheAdvisedMinServesFastAndSlowCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, r := newAdaptive(t, breaker.AdaptiveConfig{Min: 200, DisableWaiting: true}), rand.New(rand.NewPCG(1, 1))
		for range 5 * 60 * 50 {
			p, err := a.Acquire(t.Context())
			require.NoError(t, err)
			takes := 10*time.Millisecond + time.Duration(r.Int64N(int64(20*time.Millisecond)))
			if r.IntN(5) == 0 {
				takes *= 500
			}
			time.AfterFunc(takes, func() { p.Report(breaker.Success) })
			time.Sleep(20 * time.Millisecond)
		}
	})
}
