package breaker_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// startCalls returns the permits of n calls.
func startCalls(t *testing.T, b *breaker.Breaker, n int) []breaker.Permit {
	t.Helper()
	permits := make([]breaker.Permit, n)
	for i := range permits {
		permits[i] = acquire(t, b)
	}
	return permits
}

func TestQuickFailuresOfABatchDoNotOpenTheBreaker(t *testing.T) {
	b := newBreaker(t, breaker.Config{})
	permits := startCalls(t, b, 500)
	for i := 0; i < len(permits); i += 50 {
		permits[i].Report(breaker.Failure)
	}
	require.Equal(t, breaker.Closed, b.State())
	require.Equal(t, 10, b.Stats().Consecutive)
}

// Ten calls that started in a row time out long after the service has recovered.
func TestOldFailuresBetweenSuccessesDoNotOpenTheBreaker(t *testing.T) {
	b := newBreaker(t, breaker.Config{})
	stuck := startCalls(t, b, 10)
	for i := range stuck {
		do(t, b, 1, succeed)
		stuck[i].Report(breaker.Failure)
	}
	require.Equal(t, breaker.Closed, b.State())
}

func TestFailuresMustOutnumberTheOlderCalls(t *testing.T) {
	for name, tt := range map[string]struct {
		config          breaker.Config
		older, failures int
	}{
		"default":            {breaker.Config{}, 0, 20},
		"few older calls":    {breaker.Config{}, 19, 20},
		"many older calls":   {breaker.Config{}, 300, 301},
		"calls without end":  {breaker.Config{}, 5000, 1000},
		"a higher limit":     {breaker.Config{Consecutive: 2000}, 5000, 2000},
		"only metrics":       {breaker.Config{Mode: breaker.MetricsOnly}, 300, 301},
		"a window is exempt": {breaker.Config{Consecutive: 5, WindowCalls: 100}, 300, 5},
	} {
		t.Run(name, func(t *testing.T) {
			tt.config.OpenFor = time.Hour
			b, err := breaker.New(tt.config)
			require.NoError(t, err)
			startCalls(t, b, tt.older)
			do(t, b, tt.failures-1, fail)
			require.Equal(t, breaker.Closed, b.State())
			do(t, b, 1, fail)
			require.Equal(t, breaker.Open, b.State())
		})
	}
}

func TestConcurrentFailuresOpenANewBreaker(t *testing.T) {
	for range 300 {
		b := newBreaker(t, breaker.Config{})
		var calls sync.WaitGroup
		for range 5 {
			calls.Go(func() { do(t, b, 1, fail) })
		}
		calls.Wait()
		require.Equal(t, breaker.Open, b.State())
	}
}

func TestCallsOfAClosedBreakerDoNotAllocate(t *testing.T) {
	b := newBreaker(t, breaker.Config{})
	outcomes := []breaker.Outcome{breaker.Success, breaker.Failure, breaker.Ignored}
	require.Zero(t, testing.AllocsPerRun(100, func() {
		for _, o := range outcomes {
			p, _ := b.Acquire(t.Context())
			p.Report(o)
		}
	}))
}
