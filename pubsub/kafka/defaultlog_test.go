package kafka

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/pubsub"
)

func TestDefaultLogHasOnlyAFewLinesAboutFailures(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		log := logtest.CaptureDefault(t)
		c.produce(numbered(0, 10, 10)...)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		result := make(chan error, 1)
		go func() {
			result <- Consume(ctx, topic, pubsub.Group{Name: groupName, MaxDeliveries: 1}, func(_ context.Context, m pubsub.Message) error {
				if numberOf(m) < 10 {
					return nil
				}
				return errors.New("secret")
			}, slices.Concat(c.opts, []kgo.Opt{kgo.Dialer(new(process).dialer(c.network)), kgo.FetchMaxWait(maxFetchWait)})...)
		}()
		time.Sleep(time.Minute)
		require.Empty(t, log.Lines())

		c.produce(numbered(10, 100, 100)...)
		time.Sleep(time.Minute)
		cancel()
		require.ErrorIs(t, <-result, context.Canceled)
		require.Len(t, log.Lines(), 8+3)
		for _, line := range log.Lines() {
			require.Contains(t, line, `giving up" topic=orders group=billing partition=0`)
			require.NotContains(t, line, "secret")
		}
	})
}
