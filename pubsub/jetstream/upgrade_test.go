package jetstream_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// In the files of each release, the offsets 1, 4, 7 and 8 are handled, 2 is a redelivered
// dead letter, 3 is a dead letter, 5 is leased, and 6 and 9 are waiting.
func TestGroupOfAReleaseKeepsItsProgress(t *testing.T) {
	for _, release := range []string{"release2"} {
		t.Run(release, func(t *testing.T) {
			broker, operator := setUp(t, jetstream.Config{})
			restoreStreams(t, operator, release)
			status := must(broker.Status(t.Context(), "orders", "billing"))
			require.Equal(t, []int{4, 1}, []int{status.Unsettled(), status.DeadLetters})

			messages := make(chan pubsub.Message, 100)
			consume(t, broker, pubsub.Group{}, func(_ context.Context, m pubsub.Message) error {
				messages <- m
				return nil
			})
			waitUntilSettled(t, broker)
			letter := must(first(broker.DeadLetters(t.Context(), "orders", "billing")))
			require.Equal(t, "card declined", letter.Reason)
			require.NoError(t, letter.Redeliver(t.Context()))
			waitUntilSettled(t, broker)

			got := map[string][]pubsub.Offset{}
			for range len(messages) {
				m := <-messages
				require.Equal(t, fmt.Sprint("order ", m.Offset), string(m.Value))
				require.Equal(t, map[string]string{"trace": "a=b"}, m.Headers)
				got[m.Key] = append(got[m.Key], m.Offset)
			}
			require.Equal(t, map[string][]pubsub.Offset{"ada": {2, 3}, "bob": {5, 6}, "eve": {9}}, got)
		})
	}
}
