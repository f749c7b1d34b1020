package jetstream_test

// A reader must tell a reply that waits on a narrow link from one that is lost.

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// Each message takes more than an eighth of Config.Timeout.
// A batch fits into the whole Timeout. On a narrower link, the reader would fall behind:
// docs/known-faults.md#jetstream-reader-falls-behind
func TestReadGetsLargeMessagesOverANarrowLink(t *testing.T) {
	for _, c := range []struct {
		name                 string
		size, bytesPerSecond int
	}{
		{"150 kB at 1 Mbit", 150_000, 125_000},
		{"1 MB at 4 Mbit", 1_000_000, 500_000},
		{"1 MB at 2 Mbit", 1_000_000, 250_000}, // a batch takes most of Config.Timeout
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, s *server.Server) {
				const messages = 10
				fill(t, s, messages, func(int) pubsub.Record { return pubsub.Record{Value: make([]byte, c.size)} })
				conn := (&link{server: s, roundTrip: 200 * time.Millisecond, bytesPerSecond: c.bytesPerSecond}).dial(t)
				broker := must(jetstream.Connect(conn, jetstream.Config{}))
				defer broker.Close()
				needed := time.Duration(messages*c.size/c.bytesPerSecond) * time.Second
				ctx, cancel := context.WithTimeout(t.Context(), 2*needed)
				defer cancel()
				got := 0
				for _, err := range broker.Read(ctx, "orders", pubsub.Oldest) {
					require.NoError(t, err, "after %d messages", got)
					got++
				}
				require.Equal(t, messages, got)
				require.InEpsilon(t, messages*c.size, conn.Stats().InBytes, 0.05, "the link carries each message once")
			})
		})
	}
}

// One of three replicas is frozen. It keeps its subscription, so a third of the direct requests get
// no answer. A reader that waits for them for the whole Config.Timeout fails this test.
// It never runs with nats-server 2.10: docs/known-faults.md#jetstream-reader-falls-behind
func TestGuardFollowPassesAFrozenReplicaQuickly(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const messages = 200
		direct, frozen := []byte(".DIRECT.GET."), []byte(".FROZEN.GET.")
		var requests atomic.Int64
		l := &link{server: s, roundTrip: roundTrip, edit: func(data []byte) []byte {
			if bytes.Contains(data, direct) && requests.Add(1)%3 == 0 {
				return bytes.ReplaceAll(data, direct, frozen)
			}
			return data
		}}
		replica := must((&link{server: s}).dial(t).SubscribeSync("$JS.API.FROZEN.GET.>"))
		writer := connectAt(t, s, 0)
		go func() {
			for range messages {
				must(writer.Append(t.Context(), "orders", "", nil))
				time.Sleep(200 * time.Millisecond)
			}
		}()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		var longest time.Duration
		for m, err := range l.connect(t, jetstream.Config{}).Follow(ctx, "orders", pubsub.Oldest) {
			require.NoError(t, err)
			longest = max(longest, time.Since(m.Time))
			if m.Offset == messages {
				break
			}
		}
		lost, _, err := replica.Pending()
		require.NoError(t, err)
		require.Greater(t, lost, 10)
		require.Less(t, longest, 4*time.Second)
	})
}
