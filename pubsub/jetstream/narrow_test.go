package jetstream_test

// A reader must tell a reply that waits on a narrow link from one that is lost.

import (
	"bytes"
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// Each message takes more than an eighth of Config.Timeout.
// A batch fits into the whole Timeout. On a narrower link, the reader would fall behind:
// see the comment of Config.Timeout.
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
				broker := must(jetstream.Connect(conn, jetstream.Config{Replicas: 1}))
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
// It never runs with nats-server 2.10: docs/jetstream.md#operating
func TestFollowPassesAFrozenReplicaQuickly(t *testing.T) {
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

// fillWithoutDirectGet appends messages that a reader can get only from the leader, one in each request.
// It returns a time after the first message.
func fillWithoutDirectGet(t *testing.T, s *server.Server, messages, size int) (afterFirst time.Time) {
	record := func(int) pubsub.Record { return pubsub.Record{Value: make([]byte, size)} }
	fill(t, s, 1, record)
	time.Sleep(time.Second)
	afterFirst = time.Now()
	fill(t, s, messages-1, record)
	operator := operatorOf(t, s)
	config := must(operator.Stream(t.Context(), <-operator.StreamNames(t.Context()).Name())).CachedInfo().Config
	config.AllowDirect = false
	must(operator.UpdateStream(t.Context(), config))
	return afterFirst
}

func countMessages(t *testing.T, broker *jetstream.Broker, from pubsub.Position) (n int) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for _, err := range broker.Read(ctx, "orders", from) {
		require.NoError(t, err, "after %d messages", n)
		n++
	}
	return n
}

// Each message takes more than a sixteenth of Config.Timeout, after which other requests are repeated.
func TestReadFromTheLeaderOverANarrowLink(t *testing.T) {
	for _, c := range []struct {
		name                 string
		size, bytesPerSecond int
	}{
		{"150 kB at 1 Mbit", 150_000, 125_000},
		{"1 MB at 2 Mbit", 1_000_000, 250_000},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, s *server.Server) {
				const messages, searchSteps = 3, 2
				afterFirst := fillWithoutDirectGet(t, s, messages, c.size)
				conn := (&link{server: s, roundTrip: 20 * time.Millisecond, bytesPerSecond: c.bytesPerSecond}).dial(t)
				broker := must(jetstream.Connect(conn, jetstream.Config{Replicas: 1}))
				defer broker.Close()
				inBase64 := c.size * 4 / 3

				require.Equal(t, messages, countMessages(t, broker, pubsub.Oldest))
				carried := conn.Stats().InBytes
				require.InEpsilon(t, messages*inBase64, carried, 0.05, "the link carries each message once")

				require.Equal(t, messages-1, countMessages(t, broker, pubsub.Since(afterFirst)))
				require.InEpsilon(t, (searchSteps+messages-1)*inBase64, conn.Stats().InBytes-carried, 0.05)
			})
		})
	}
}

// A relay delays or drops the requests for messages, and passes on all others at once.
func TestReadSurvivesLateAndLostRepliesOfTheLeader(t *testing.T) {
	const requestTimeout = 8 * time.Second
	const fetched = 5 // the search and the reader get two messages each, and a slow reader checks one again
	for _, c := range []struct {
		name      string
		delay     time.Duration
		passEvery int64
		within    time.Duration // for each message
	}{
		{"late by a fifth of Timeout", requestTimeout / 5, 1, requestTimeout / 2},
		{"late by two thirds of Timeout", requestTimeout * 2 / 3, 1, requestTimeout},
		{"every second one is lost", 0, 2, requestTimeout / 8},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, s *server.Server) {
				afterFirst := fillWithoutDirectGet(t, s, 3, 1)
				relay := (&link{server: s}).dial(t)
				var requests atomic.Int64
				must(relay.Subscribe("relay.>", func(m *nats.Msg) {
					endpoint := strings.TrimPrefix(m.Subject, "relay.")
					pass := func() { _ = relay.PublishRequest("$JS.API."+endpoint, m.Reply, m.Data) }
					if !strings.HasPrefix(endpoint, "STREAM.MSG.GET.") {
						pass()
					} else if requests.Add(1)%c.passEvery == 0 {
						time.AfterFunc(c.delay, pass)
					}
				}))
				require.NoError(t, relay.Flush())
				broker := (&link{server: s, roundTrip: roundTrip}).connect(t, jetstream.Config{APIPrefix: "relay", Timeout: requestTimeout})
				start := time.Now()
				require.Equal(t, 2, countMessages(t, broker, pubsub.Since(afterFirst)))
				require.Less(t, time.Since(start), fetched*c.within)
			})
		})
	}
}
