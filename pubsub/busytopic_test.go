package pubsub_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

// The tests of this file need a disk whose syncs take time.

// startGroup runs a consumer of the topic "events" until stop is called.
func (s *site) startGroup(group pubsub.Group, handle pubsub.Handler) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	log := s.log
	go func() { result <- log.Consume(ctx, "events", group, handle) }()
	return func() error {
		cancel()
		return <-result
	}
}

func TestConsumerOfADeletedGroupDoesNotJoinItsSuccessor(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.add("", 1)
		group := pubsub.Group{Name: "g"}
		err := s.log.Consume(t.Context(), "events", group, func(context.Context, pubsub.Message) error {
			assert.NoError(t, s.log.DeleteGroup(t.Context(), "events", "g"))
			defer s.startGroup(group, func(context.Context, pubsub.Message) error { return nil })()
			time.Sleep(time.Second)
			return nil
		})
		require.ErrorIs(t, err, pubsub.ErrNotFound)
		require.Zero(t, must(s.log.Status(t.Context(), "events", "g")).Unsettled())
	})
}

// Producers that do not wait for each other offer several appends for each sync of the group.
func TestRefusalsDoNotPileUpWhileTheGroupWorks(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.add("", 20_000)
		s.config.MaxBytes = 128 << 10
		s.restart()
		var handled, refused atomic.Int64
		defer s.startGroup(pubsub.Group{Name: "g"}, func(context.Context, pubsub.Message) error {
			handled.Add(1)
			return nil
		})()
		time.Sleep(100 * time.Millisecond)

		took := make([]time.Duration, 1000)
		before := handled.Load()
		var producers sync.WaitGroup
		for i := range took {
			producers.Go(func() {
				start := time.Now()
				if _, err := s.log.Append(t.Context(), "events", "", nil); errors.Is(err, pubsub.ErrFull) {
					refused.Add(1)
				}
				took[i] = time.Since(start)
			})
			time.Sleep(500 * time.Microsecond)
		}
		producers.Wait()
		require.EqualValues(t, len(took), refused.Load())
		require.Less(t, slices.Max(took), 100*time.Millisecond)
		require.Greater(t, handled.Load()-before, int64(100))
	})
}
