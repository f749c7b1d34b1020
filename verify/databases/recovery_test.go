//go:build unix

package databases

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

func TestRecipesWorkAgainAfterAFailover(t *testing.T) {
	t.Parallel()
	const limit, waitOfBook = 20 * time.Second, 30 * time.Second
	pgtest.RunTogether(t, map[string]func(*testing.T){
		"demoted primary": func(t *testing.T) { testFailover(t, (*pgtest.Pair).DemotePrimary, limit) },
		"frozen primary": func(t *testing.T) {
			needLong(t)
			testFailover(t, (*pgtest.Pair).FreezePrimary, waitOfBook+limit)
		},
		"frozen primary while book has all connections": func(t *testing.T) {
			needLong(t)
			testFailover(t, freezeDuringBookings, waitOfBook+limit)
		},
	})
}

// freezeDuringBookings first lets one booking for each account wait for a lock of the old primary.
func freezeDuringBookings(pair *pgtest.Pair, t testing.TB) time.Time {
	conn, err := pgx.Connect(t.Context(), pair.URL)
	require.NoError(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	_, err = conn.Exec(t.Context(), `BEGIN; LOCK handled`)
	require.NoError(t, err)
	pgtest.Await(t, pair.URL, `SELECT count(*) = $1 FROM pg_stat_activity WHERE wait_event = 'relation'`, len(accounts))
	return pair.FreezePrimary(t)
}

// testFailover lets the payments, the relay and the consumer share one pool and the default Breaker.
func testFailover(t *testing.T, failover pgtest.Failover, limit time.Duration) {
	pair := pgtest.StartPair(t)
	createTables(t, pair.URL)
	db := connectAtMost(t, pair.URL+advisedParameters(t), len(accounts))
	log := startRelayAndConsumer(t, db)
	var mu sync.Mutex
	var confirmed []string
	pair.RequireRecovery(t, failover, limit, func(number int) error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		id, err := db.pay(ctx, accounts[number%len(accounts)], fmt.Sprint(number), 1)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		confirmed = append(confirmed, id)
		return nil
	})

	pgtest.Await(t, pair.URL, `SELECT NOT EXISTS (SELECT FROM outbox)`)
	require.Eventually(t, func() bool {
		status, err := log.Status(t.Context(), topic, "ledger")
		return err == nil && status.Unsettled() == 0
	}, time.Minute, 10*time.Millisecond)
	payments := pgtest.Value[[]string](t, pair.URL, `SELECT array_agg(id ORDER BY id) FROM payments`)
	assert.Subset(t, payments, confirmed)
	assert.Equal(t, payments, pgtest.Value[[]string](t, pair.URL, `SELECT array_agg(payment ORDER BY payment) FROM ledger`))
	assert.Equal(t, len(payments), fixture{url: pair.URL}.debited(t))
}

func advisedParameters(t *testing.T) string {
	const page = "../../docs/databases.md"
	return pgtest.Advised(t, page, "connect_timeout") + pgtest.Advised(t, page, "target_session_attrs")
}

// startRelayAndConsumer runs both until the test ends.
func startRelayAndConsumer(t *testing.T, db database) *pubsub.Log {
	log, err := pubsub.OpenLog(t.TempDir(), pubsub.LogConfig{})
	require.NoError(t, err)
	var jobs sync.WaitGroup
	jobs.Go(func() { db.relay(t.Context(), log) })
	jobs.Go(func() {
		group := pubsub.Group{Name: "ledger", Concurrent: len(accounts)}
		assert.ErrorIs(t, log.Consume(t.Context(), topic, group, db.book), context.Canceled)
	})
	t.Cleanup(func() {
		jobs.Wait()
		assert.NoError(t, log.Close())
	})
	return log
}
