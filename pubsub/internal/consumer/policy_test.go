package consumer

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/pubsub/internal/group"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
)

// The tests of package pubsub cover Run, with a real broker.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestWhichErrorsCountAsADelivery(t *testing.T) {
	p := Policy{MaxDeliveries: 1, Backoff: retry.Exponential{Initial: time.Second, Jitter: retry.NoJitter}}
	failed := errors.New("failed")
	for _, c := range []struct {
		err     error
		outcome group.Outcome
		delay   time.Duration
	}{
		{breaker.ErrOpen, group.Rejected, 4 * time.Second},
		{fmt.Errorf("wrapped: %w", ratelimit.ErrFull), group.Rejected, 4 * time.Second},
		{retry.After(breaker.ErrOpen, 0), group.Rejected, minWait},
		{Postpone(failed, time.Hour), group.Postponed, time.Hour},
		{Postpone(failed, -1), group.Postponed, minWait},
		{failed, group.GiveUp, 0},
		{retry.After(failed, time.Hour), group.GiveUp, 0},
		{errors.Join(breaker.ErrOpen, failed), group.GiveUp, 0},
		{retry.Permanent(breaker.ErrOpen), group.GiveUp, 0},
		{errors.Join(ErrLeaseLost, Postpone(failed, 0)), group.GiveUp, 0},
		{ratelimit.ErrOverBurst, group.GiveUp, 0},
		{retry.ErrInvalid, group.GiveUp, 0},
	} {
		require.Equal(t, group.Report{Outcome: c.outcome, Delay: int64(c.delay), Reason: c.err.Error()}, p.Report(c.err, 1, 2))
	}
}
