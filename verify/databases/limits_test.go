//go:build unix

package databases

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

func TestTimeLimitsEndOnlyTheWaitForASilentPeer(t *testing.T) {
	t.Parallel()
	server := pgtest.Start(t)
	withFixture := func(test func(*testing.T, fixture)) func(*testing.T) {
		return func(t *testing.T) { test(t, newFixture(t, server)) }
	}
	pgtest.RunTogether(t, map[string]func(*testing.T){
		"paused holder":    withFixture(testPausedHolder),
		"slow statement":   withFixture(testSlowStatement),
		"slow connect":     withFixture(testSlowConnect),
		"isolation levels": withFixture(testIsolationLevels),
		"deadline of book": withFixture(testDeadlineOfBook),
	})
}

// The earlier holder stays in its transaction until the later one has read the row.
func testPausedHolder(t *testing.T, f fixture) {
	pgtest.Exec(t, f.url, `INSERT INTO orders VALUES ('42', 'new')`)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	require.Error(t, connect(t, f.url).transact(ctx, pgx.ReadCommitted, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE orders SET state = 'late', fence = 1 WHERE fence <= 1`)
		require.NoError(t, err)
		state, err := f.readOrder(ctx, 2, "42")
		require.NoError(t, err)
		require.Equal(t, "new", state)
		return nil
	}))
}

// Behind PgBouncer, other clients would inherit a setting that stays on the connection.
func testSlowStatement(t *testing.T, f fixture) {
	db := connectAtMost(t, f.url, 1)
	require.NoError(t, db.transact(t.Context(), pgx.ReadCommitted, func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), `SELECT pg_sleep(5.5)`)
		return err
	}))
	var setting string
	require.NoError(t, db.QueryRow(t.Context(), `SHOW idle_in_transaction_session_timeout`).Scan(&setting))
	require.Equal(t, "0", setting)
}

// A server that wakes up can take seconds to accept a connection.
func testSlowConnect(t *testing.T, f fixture) {
	config, err := pgxpool.ParseConfig(f.url + advisedParameters(t))
	require.NoError(t, err)
	dial := config.ConnConfig.DialFunc
	config.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		time.Sleep(3 * time.Second)
		return dial(ctx, network, address)
	}
	_, err = f.withPool(t, config).pay(t.Context(), "alice", "key", 1)
	require.NoError(t, err)
}

func testIsolationLevels(t *testing.T, f fixture) {
	db := connect(t, f.url+"&default_transaction_isolation=repeatable%20read")
	for level, want := range map[pgx.TxIsoLevel]string{
		"":                "repeatable read",
		pgx.ReadCommitted: "read committed",
		pgx.Serializable:  "serializable",
	} {
		t.Run(want, func(t *testing.T) {
			var got string
			require.NoError(t, db.transact(t.Context(), level, func(tx pgx.Tx) error {
				return tx.QueryRow(t.Context(), `SHOW transaction_isolation`).Scan(&got)
			}))
			require.Equal(t, want, got)
		})
	}
}

// Consume alone would let book wait ten minutes for a silent server.
func testDeadlineOfBook(t *testing.T, f fixture) {
	config, err := pgxpool.ParseConfig(f.url)
	require.NoError(t, err)
	var deadline time.Time
	config.PrepareConn = func(ctx context.Context, _ *pgx.Conn) (bool, error) {
		deadline, _ = ctx.Deadline()
		return true, nil
	}
	began := time.Now()
	message := pubsub.Message{Key: "alice", Headers: map[string]string{"parley.id": "1"}}
	require.NoError(t, f.withPool(t, config).book(t.Context(), message))
	require.WithinRange(t, deadline.Add(-30*time.Second), began, time.Now())
}

func (f fixture) withPool(t *testing.T, config *pgxpool.Config) database {
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return database{pool, f.guard}
}
