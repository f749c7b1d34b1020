package jetstream_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

const proxyPrefix = "proxy"

// proxyAPI serves the API of JetStream under proxyPrefix. It forwards a request about the stream of the
// topic only if passes returns true. The stream of the group keeps working, as if it were on another server.
func proxyAPI(t *testing.T, conn *nats.Conn, passes func() bool) {
	must(conn.Subscribe(proxyPrefix+".>", func(m *nats.Msg) {
		if strings.HasSuffix(m.Subject, ".parley=orders") && !passes() {
			return
		}
		_ = conn.PublishRequest("$JS.API"+strings.TrimPrefix(m.Subject, proxyPrefix), m.Reply, m.Data)
	}))
	require.NoError(t, conn.Flush())
}

func emptyRecord(int) pubsub.Record { return pubsub.Record{} }

// Twelve processes call Status every 15 s, as collectors of metrics do.
func TestStatusCostsNoLeasesWhileTheTopicIsSilent(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const handlers, pollers, interval = 8, 12, 15 * time.Second
		var silent atomic.Bool
		proxyAPI(t, (&link{server: s}).dial(t), func() bool { return !silent.Load() })
		fill(t, s, handlers, emptyRecord)
		broker := (&link{server: s, roundTrip: roundTrip}).connect(t, jetstream.Config{APIPrefix: proxyPrefix})
		var started, ended atomic.Int64
		consume(t, broker, pubsub.Group{Concurrent: handlers}, func(ctx context.Context, m pubsub.Message) error {
			started.Add(1)
			defer ended.Add(1)
			return waitForEnd(ctx, m)
		})
		time.Sleep(time.Second)

		silent.Store(true)
		var polling sync.WaitGroup
		for range pollers {
			poller := connectAt(t, s, roundTrip)
			polling.Go(func() {
				for range 5 {
					next := time.Now().Add(interval)
					_, _ = poller.Status(t.Context(), "orders", "billing") // most calls fail
					time.Sleep(time.Until(next))
				}
			})
			time.Sleep(interval / pollers)
		}
		polling.Wait()
		silent.Store(false)
		time.Sleep(interval)
		require.EqualValues(t, handlers, started.Load())
		require.Zero(t, ended.Load(), "handlers have lost their leases")
		require.Equal(t, handlers, must(broker.Status(t.Context(), "orders", "billing")).Leased)
	})
}

func TestWaitingCallsOfStatusShareOneAnswer(t *testing.T) {
	t.Parallel()
	testSharedStatus(t, startServer(t, &testServer{}), 1)
}

func TestClusterSharesOneAnswerToStatus(t *testing.T) {
	testSharedStatus(t, startCluster(t), 3)
}

func testSharedStatus(t *testing.T, servers nats.CustomDialer, replicas int) {
	const calls = 20
	_, conn := connect(t, jetstream.Config{}, servers)
	var slow atomic.Bool
	var asked atomic.Int64
	proxyAPI(t, conn, func() bool {
		if slow.Load() {
			asked.Add(1)
			time.Sleep(200 * time.Millisecond)
		}
		return true
	})
	config := jetstream.Config{APIPrefix: proxyPrefix, Replicas: replicas, PollInterval: time.Hour}
	broker, own := connect(t, config, servers)
	eventually(t, func() bool { // in a cluster, the subscription has to reach the other servers
		_, err := own.Request(proxyPrefix+".INFO", nil, time.Second)
		return err == nil
	})
	appendWhenAvailable(t, broker, "k")
	consume(t, broker, pubsub.Group{Lease: time.Hour}, waitForEnd)
	waitForStatus(t, broker, func(s pubsub.Status) bool { return s.Leased == 1 })

	slow.Store(true)
	var callers sync.WaitGroup
	for range calls {
		callers.Go(func() {
			status, err := broker.Status(t.Context(), "orders", "billing")
			assert.NoError(t, err)
			assert.Equal(t, 1, status.Leased)
		})
	}
	callers.Wait()
	require.Less(t, asked.Load(), int64(calls/2))
}

func TestSimultaneousCallsOfStatusSucceedOnAFarLink(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const far = 80 * time.Millisecond
		fill(t, s, 1, emptyRecord)
		consume(t, connectAt(t, s, far), pubsub.Group{}, waitForEnd)
		scrape := time.Now().Add(20 * time.Second)
		var polling sync.WaitGroup
		for range 20 {
			poller := connectAt(t, s, far)
			polling.Go(func() {
				time.Sleep(time.Until(scrape))
				status, err := poller.Status(t.Context(), "orders", "billing")
				assert.NoError(t, err)
				assert.Equal(t, 1, status.Leased)
			})
		}
		polling.Wait()
	})
}

func TestStatusFollowsALongerTimeout(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		var slow atomic.Bool
		proxyAPI(t, (&link{server: s}).dial(t), func() bool {
			if slow.Load() {
				time.Sleep(5 * time.Second)
			}
			return true
		})
		fill(t, s, 1, emptyRecord)
		config := jetstream.Config{APIPrefix: proxyPrefix, Timeout: time.Minute, PollInterval: time.Hour}
		broker := (&link{server: s, roundTrip: roundTrip}).connect(t, config)
		consume(t, broker, pubsub.Group{Lease: 3 * time.Minute}, waitForEnd)
		time.Sleep(time.Second)
		slow.Store(true)
		defer slow.Store(false)
		require.Equal(t, 1, must(broker.Status(t.Context(), "orders", "billing")).Leased)
	})
}

// A call must get neither an answer from before it began, nor the cancellation of another call.
func TestSharedStatusIsCurrent(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		near := connectAt(t, s, 0)
		broker := (&link{server: s, roundTrip: 20 * time.Millisecond}).connect(t, jetstream.Config{PollInterval: time.Minute})
		fill(t, s, 1, emptyRecord)
		consume(t, broker, pubsub.Group{}, waitForEnd)
		time.Sleep(2 * time.Second)
		var callers sync.WaitGroup
		for i := range 50 {
			offset := must(near.Append(t.Context(), "orders", "", nil))
			limit := []time.Duration{time.Millisecond, timeout}[i%2]
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				status, err := broker.Status(ctx, "orders", "billing")
				if limit == timeout || !errors.Is(err, context.DeadlineExceeded) {
					assert.NoError(t, err)
					assert.GreaterOrEqual(t, status.Unsettled(), int(offset))
				}
			})
			time.Sleep(25 * time.Millisecond)
		}
		callers.Wait()

		topic := must(operatorOf(t, s).Stream(t.Context(), "parley=orders"))
		require.NoError(t, topic.Purge(t.Context(), js.WithPurgeSequence(6)))
		require.Equal(t, 4, must(broker.Status(t.Context(), "orders", "billing")).Dropped, "the leased message is not dropped")
	})
}
