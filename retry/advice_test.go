package retry_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

func TestErrorSaysHowToCorrectThePolicy(t *testing.T) {
	fail := func(context.Context) error {
		time.Sleep(time.Second)
		return errDown
	}
	run := func(p retry.Policy) func(context.Context) error {
		require.NoError(t, p.Check())
		return func(ctx context.Context) error { return retry.Run(ctx, p, fail) }
	}
	hedge := func(p retry.HedgePolicy) func(context.Context) error {
		require.NoError(t, p.Check())
		return func(ctx context.Context) error { return retry.RunHedged(ctx, p, fail) }
	}
	empty := newEmptyBudget(t, retry.BudgetConfig{})
	for name, c := range map[string]struct {
		call   func(context.Context) error
		cause  error
		advice string
	}{
		"MaxElapsed alone":         {run(retry.Policy{MaxElapsed: time.Minute}), retry.ErrAttempts, "Policy.Attempts"},
		"MaxElapsed with Attempts": {run(retry.Policy{MaxElapsed: time.Minute, Attempts: 3}), retry.ErrAttempts, ""},
		"MaxElapsed is used up":    {run(retry.Policy{MaxElapsed: 2900 * time.Millisecond}), retry.ErrAttempts, ""},
		"zero Budget":              {run(retry.Policy{Budget: new(retry.Budget)}), retry.ErrBudget, "NewBudget"},
		"zero Budget of a hedge":   {hedge(retry.HedgePolicy{Budget: new(retry.Budget)}), retry.ErrBudget, "NewBudget"},
		"empty Budget":             {run(retry.Policy{Budget: empty}), retry.ErrBudget, ""},
		"empty Budget of a hedge":  {hedge(retry.HedgePolicy{Budget: empty}), retry.ErrBudget, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				err := asExhausted(t, c.call(t.Context()))
				require.Equal(t, c.cause, err.Cause)
				if c.advice == "" {
					require.NotContains(t, err.Error(), "(")
				} else {
					require.ErrorContains(t, err, c.advice)
				}
			})
		})
	}
}

func TestHedgeRefusesAZeroLatency(t *testing.T) {
	policy := retry.HedgePolicy{Latency: new(retry.Latency)}
	require.NoError(t, policy.Check(), "a program may set Latency after the check")
	_, err := retry.Hedge(t.Context(), policy, failing())
	require.ErrorIs(t, err, retry.ErrInvalid)
	require.ErrorContains(t, err, "NewLatency")
	_, _, err = retry.OpenHedged(t.Context(), policy, failing())
	require.ErrorIs(t, err, retry.ErrInvalid)
}
