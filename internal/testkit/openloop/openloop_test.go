package openloop

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestASlowServiceDoesNotLowerTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const length = 20 * time.Second
		service := Pool(10, Work(1, 100*time.Millisecond))
		results := Offer(1, time.Hour, service, Phase{50, length}, Phase{300, length})
		require.InEpsilon(t, 50, results.Goodput(0, length), 0.1)
		require.InEpsilon(t, 0.1, results.Started(0, length).Latency(Succeeded, 50).Seconds(), 0.1)
		require.InEpsilon(t, 6000, len(results.Started(length, 2*length)), 0.05)
		require.InEpsilon(t, 100, results.Goodput(length, 2*length), 0.05)
	})
}

func TestOutcomes(t *testing.T) {
	late := func(ctx context.Context) error {
		if _, ok := ctx.Deadline(); !ok {
			<-ctx.Done()
		}
		return nil
	}
	for want, call := range map[Outcome]Call{
		Succeeded: late,
		Refused:   func(context.Context) error { return errors.New("full") },
		TimedOut:  HideDeadline(late),
	} {
		synctest.Test(t, func(t *testing.T) {
			require.Equal(t, 1.0, Offer(1, time.Second, call, Phase{10, time.Second}).Share(want))
		})
	}
}
