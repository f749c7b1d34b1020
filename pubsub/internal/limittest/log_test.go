package limittest

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/sim"
)

func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelError) // the tests cause thousands of warnings
	goleak.VerifyTestMain(m)
}

const (
	fileSize = 64 << 10
	maxBytes = 8 * fileSize

	// A topic can exceed MaxBytes by one file and by the messages that are being appended.
	largestTopic = maxBytes + fileSize + 2*MessageSize
)

// withLog runs a test on a simulated machine. With remote, the test gets a Client of the Log.
func withLog(config pubsub.LogConfig, remote bool) Runner {
	return func(t *testing.T, test func(*testing.T, Broker)) {
		sim.Run(t, sim.Config{Seed: 1, Trace: 1, Limit: time.Hour}, func(w *sim.World) {
			t := w.T()
			node := w.Join("broker")
			config.Machine = node
			config.SegmentSize = fileSize
			log, err := pubsub.OpenLog("/queue", config)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, log.Close()) })
			if !remote {
				test(t, log)
				return
			}
			stop, err := pubsub.Serve(node, log)
			require.NoError(t, err)
			t.Cleanup(stop)
			client, err := pubsub.Connect(w.Join("caller"), "broker")
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, client.Close()) })
			test(t, client)
		})
	}
}

func TestLog(t *testing.T)    { testLog(t, false) }
func TestClient(t *testing.T) { testLog(t, true) }

func testLog(t *testing.T, remote bool) {
	t.Run("Window", func(t *testing.T) {
		TestWindow(t, withLog(pubsub.LogConfig{}, remote))
	})
	t.Run("MaxDeadLetters", func(t *testing.T) {
		TestDeadLetters(t, 20, withLog(pubsub.LogConfig{MaxDeadLetters: 20}, remote))
	})
	t.Run("MaxBytes", func(t *testing.T) {
		TestRetentionDrops(t, largestTopic, withLog(pubsub.LogConfig{MaxBytes: maxBytes, DropUnsettled: true}, remote))
	})
	t.Run("MaxAge", func(t *testing.T) {
		TestRetentionDrops(t, 0, withLog(pubsub.LogConfig{MaxAge: time.Second, DropUnsettled: true}, remote))
	})
}

func TestLogRefusesAppendsAtMaxBytesUntilTheGroupCatchesUp(t *testing.T) {
	onEachPath(t, withLog(pubsub.LogConfig{MaxBytes: maxBytes}, false), func(q *queue) {
		log := q.broker.(*pubsub.Log)
		q.beginOutage(2 * window)
		q.startProducer()
		q.waitFor("ErrFull", func(pubsub.Status) bool { return q.refused.Load() > 0 })
		q.waitForAppends()
		s := q.waitFor("all messages", func(s pubsub.Status) bool { return s.Unsettled() == int(q.appended.Load()) })
		require.Zero(q, s.Dropped)
		require.LessOrEqual(q, q.describe().Bytes, int64(largestTopic))
		require.Len(q, log.ReachedLimits(), 1)
		require.Contains(q, log.ReachedLimits()[0].Reason, "MaxBytes")

		q.repair()
		q.drain()
		q.wantAllHandledExcept(0)
		require.Empty(q, log.ReachedLimits())
	})
}

func TestLogKeepsMessagesBeyondMaxAgeUntilTheGroupCatchesUp(t *testing.T) {
	const maxAge = time.Second
	onEachPath(t, withLog(pubsub.LogConfig{MaxAge: maxAge}, false), func(q *queue) {
		letters := q.beginOutage(2 * window)
		q.startProducer()
		s := q.waitFor("an old backlog", func(s pubsub.Status) bool { return time.Since(s.OldestTime) > 2*maxAge })
		require.Zero(q, s.Dropped)
		require.LessOrEqual(q, q.describe().First, pubsub.Offset(letters+1))

		q.repair()
		old := pubsub.Offset(q.appended.Load())
		q.waitFor("the deletion of the backlog", func(pubsub.Status) bool { return q.describe().First > old })
		q.drain()
		q.wantAllHandledExcept(0)
	})
}
