package retry_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

func TestDeprecatedPolicyFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			policy retry.Policy
			want   error
		}{
			{retry.Policy{Elapsed: time.Second}, retry.ErrElapsed},
			{retry.Policy{MaxAfter: time.Second}, retry.ErrAfter},
			{retry.Policy{Elapsed: time.Second, MaxElapsed: time.Hour}, nil},
			{retry.Policy{MaxAfter: time.Second, MaxRetryAfter: time.Hour}, nil},
			{retry.Policy{Elapsed: -1}, retry.ErrInvalid},
			{retry.Policy{MaxAfter: -1}, retry.ErrInvalid},
		} {
			_, err := retry.Do(t.Context(), test.policy, failing(retry.After(errDown, time.Minute)))
			require.ErrorIs(t, err, test.want, "%+v", test.policy)
		}
	})
}

func TestDeprecatedBudgetFields(t *testing.T) {
	require.False(t, newBudget(t, retry.BudgetConfig{DisableFloor: true}).Allow())
	require.True(t, newBudget(t, retry.BudgetConfig{Floor: 5}).AllowN(time.Now(), 5))
}

func TestDeprecatedLate(t *testing.T) {
	latency, err := retry.NewLatency(retry.LatencyConfig{})
	require.NoError(t, err)
	for range 100 {
		latency.Observe(50 * time.Millisecond)
	}
	delay, ok := latency.Late()
	require.True(t, ok)
	require.InEpsilon(t, 50*time.Millisecond, delay, 0.2)
}
