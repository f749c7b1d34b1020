package jetstream_test

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// connectThroughReplica returns a broker, and a function that lets an empty replica without a leader
// answer its STREAM.INFO for some time. A server does that after it was cut off or has lost its disk.
func connectThroughReplica(t *testing.T, s *server.Server) (_ *jetstream.Broker, loseLeader func(time.Duration)) {
	var until atomic.Int64
	conn := (&link{server: s}).dial(t)
	must(conn.Subscribe("replica.>", func(m *nats.Msg) {
		subject := js.DefaultAPIPrefix + strings.TrimPrefix(m.Subject, "replica.")
		if strings.Contains(subject, "STREAM.INFO") && time.Now().UnixNano() < until.Load() {
			var info js.StreamInfo
			reply, err := conn.Request(subject, m.Data, timeout)
			if err == nil && json.Unmarshal(reply.Data, &info) == nil && info.Config.Name != "" {
				info.State, info.Cluster = js.StreamState{}, &js.ClusterInfo{Name: "c"}
				_ = m.Respond(must(json.Marshal(info)))
				return
			}
		}
		_ = conn.PublishRequest(subject, m.Reply, m.Data)
	}))
	require.NoError(t, conn.Flush())
	broker := (&link{server: s}).connect(t, jetstream.Config{APIPrefix: "replica"})
	return broker, func(d time.Duration) { until.Store(time.Now().Add(d).UnixNano()) }
}

func TestBoundsOfALeaderlessReplicaDoNotCount(t *testing.T) {
	const messages = 5
	for name, count := range map[string]func(*testing.T, *jetstream.Broker) int{
		"Read": func(t *testing.T, b *jetstream.Broker) (n int) {
			for _, err := range b.Read(t.Context(), "orders", nil) {
				require.NoError(t, err)
				n++
			}
			return n
		},
		"DiscardAll": func(t *testing.T, b *jetstream.Broker) int {
			return must(b.DiscardAll(t.Context(), "orders", "billing"))
		},
		"running group": func(t *testing.T, b *jetstream.Broker) int {
			time.Sleep(10 * time.Second)
			return must(b.Status(t.Context(), "orders", "billing")).DeadLetters
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, s *server.Server) {
				broker, loseLeader := connectThroughReplica(t, s)
				appendMany(t, broker, messages, nil)
				rejectAll(t, broker, "")
				loseLeader(3 * time.Second)
				require.Equal(t, messages, count(t, broker))
			})
		})
	}
}

func TestListTopicsWaitsForAnElectionButNotForALostMajority(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		broker, loseLeader := connectThroughReplica(t, s)
		for _, topic := range []string{"a", "b", "c"} {
			must(broker.Append(t.Context(), topic, "", nil))
		}
		list := func() []pubsub.Topic {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // as package admin does
			defer cancel()
			topics, err := broker.ListTopics(ctx)
			require.NoError(t, err)
			require.Len(t, topics, 3)
			return topics
		}
		healthy := list()
		loseLeader(time.Hour)
		for _, topic := range list() {
			require.Contains(t, topic.Damage, "has no leader")
		}
		loseLeader(2 * time.Second)
		require.Equal(t, healthy, list())
	})
}

func TestNewGroupTakesItsStartFromTheLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		broker, loseLeader := connectThroughReplica(t, s)
		appendMany(t, broker, 5, nil)
		loseLeader(20 * time.Second) // longer than Config.Timeout
		require.EqualValues(t, 4, receive(t, consumeAll(t, broker, pubsub.Group{Start: pubsub.Offset(4)})).Offset)
	})
}

func TestAppendAndDeletionsAcceptTheSettingsOfAnyReplica(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		broker, loseLeader := connectThroughReplica(t, s)
		createGroup := func() {
			defer startConsumer(t, connectAt(t, s, 0), pubsub.Group{}, succeed)()
			time.Sleep(time.Second)
		}
		createGroup()
		loseLeader(time.Hour)
		appendMany(t, broker, 1, nil)
		require.NoError(t, broker.DeleteGroup(t.Context(), "orders", "billing"))
		createGroup()
		require.NoError(t, broker.DeleteTopic(t.Context(), "orders"))
	})
}
