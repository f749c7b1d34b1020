package kafka

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/lendtest"
	"github.com/parley-go/parley/pubsub"
)

// This is a row of the table in verify/keys.
func TestConsumeKeepsNoTopicOrGroup(t *testing.T) {
	require.NoError(t, lendtest.Compare(func(l *lendtest.Lender) {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 3, 1)...)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			handled := make(chan pubsub.Offset, 3)
			err := Consume(ctx, l.Text(topic), pubsub.Group{Name: l.Text(groupName)}, func(_ context.Context, m pubsub.Message) error {
				handled <- m.Offset
				return nil
			}, c.opts...)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			synctest.Wait()
			l.Reuse()
			require.Len(t, handled, 3)
		})
	}))
}
