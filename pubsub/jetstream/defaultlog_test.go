package jetstream_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

func TestDefaultLogHasOnlyAFewLinesAboutFailures(t *testing.T) {
	log := logtest.CaptureDefault(t)
	broker, _ := connect(t, jetstream.Config{}, startServer(t, &testServer{}))
	appendMany(t, broker, 10, nil)
	consume(t, broker, pubsub.Group{Concurrent: 16, MaxDeliveries: 1}, func(_ context.Context, m pubsub.Message) error {
		if m.Offset <= 10 {
			return nil
		}
		return errors.New("secret")
	})
	waitUntilSettled(t, broker)
	require.Empty(t, log.Lines())

	appendMany(t, broker, 100, nil)
	require.Equal(t, 100, waitUntilSettled(t, broker).DeadLetters)
	require.Len(t, log.Lines(), 8+3)
	for _, line := range log.Lines() {
		require.Contains(t, line, `giving up" topic=orders group=billing`)
		require.NotContains(t, line, "secret")
	}
}
