//go:build unix

package databases

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

func TestRowsRefuseAnEarlierHolder(t *testing.T) {
	runOnOneServer(t, map[string]func(*testing.T, fixture){
		"pause":          testPause,
		"other rows":     testOtherRows,
		"move from etcd": testMoveFromEtcd,
		"two restores":   testTwoRestores,
		"restored row":   testRestoredRow,
	})
}

// takeOver starts a group from a backup, which may be nil. A holder is cut off, and another gets
// its lease. takeOver returns their tokens, and a backup from before both. Each call has a clock of its
// own that begins at the same time, so a later group must start after a delay.
func takeOver(t *testing.T, delay time.Duration, from io.Reader) (earlier, later lease.Token, backup []byte) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(delay)
		network := mem.NewNetwork()
		voter, err := network.Join("voter")
		require.NoError(t, err)
		defer voter.Close()
		host, err := raft.NewHost(raft.HostConfig{Transport: voter})
		require.NoError(t, err)
		defer host.Close()
		group, err := lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: []string{"voter"}, Backup: from})
		require.NoError(t, err)
		defer group.Close()
		_, err = group.Acquire(t.Context(), "other") // an empty group has no backup
		require.NoError(t, err)
		var saved bytes.Buffer
		require.NoError(t, group.Node().Backup(t.Context(), &saved))

		link, err := network.Join("worker")
		require.NoError(t, err)
		worker, err := lease.Connect(link, "voter")
		require.NoError(t, err)
		defer worker.Close()
		first, err := worker.Acquire(t.Context(), "order/42")
		require.NoError(t, err)
		require.NoError(t, link.Close())
		second, err := group.Acquire(t.Context(), "order/42")
		require.NoError(t, err)
		earlier, later, backup = first.Token(), second.Token(), saved.Bytes()
	})
	return earlier, later, backup
}

// requireFencing lets the earlier holder wake up between the read and the write of the later one.
func requireFencing(t *testing.T, f fixture, earlier, later lease.Token) {
	ctx := t.Context()
	require.NoError(t, f.writeOrder(ctx, earlier, "42", "pending"))
	state, err := f.readOrder(ctx, later, "42")
	require.NoError(t, err)
	require.Equal(t, "pending", state)
	require.ErrorIs(t, f.writeOrder(ctx, earlier, "42", "charged"), errFenced)

	f.proxy.LoseAnswer("UPDATE 1")
	err = f.writeOrder(ctx, later, "42", "cancelled")
	require.Error(t, err)
	require.NotErrorIs(t, err, errFenced)
	require.NoError(t, f.writeOrder(ctx, later, "42", "cancelled"))
	_, err = f.readOrder(ctx, earlier, "42")
	require.ErrorIs(t, err, errFenced)
	require.Equal(t, "cancelled", pgtest.Value[string](t, f.url, `SELECT state FROM orders`))
}

func testPause(t *testing.T, f fixture) {
	pgtest.Exec(t, f.url, `INSERT INTO orders VALUES ('42', 'new')`)
	earlier, later, _ := takeOver(t, 0, nil)
	requireFencing(t, f, earlier, later)
}

// The later holder waits for a transaction in which the earlier one also changes another table.
func testOtherRows(t *testing.T, f fixture) {
	ctx := t.Context()
	pgtest.Exec(t, f.url, `INSERT INTO orders VALUES ('42', 'old'); INSERT INTO products VALUES ('42', 'old')`)
	earlier, err := f.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = earlier.Rollback(ctx) }()
	_, err = earlier.Exec(ctx, `UPDATE orders SET state = 'new', fence = 1 WHERE fence <= 1; UPDATE products SET name = 'new'`)
	require.NoError(t, err)

	var state, joined, second string
	result := make(chan error, 1)
	go func() {
		result <- f.transact(ctx, pgx.ReadCommitted, func(tx pgx.Tx) error {
			const join = `UPDATE orders o SET fence = 2 FROM products p WHERE p.id = o.id AND fence <= 2 RETURNING state, name`
			if err := tx.QueryRow(ctx, join).Scan(&state, &joined); err != nil {
				return err
			}
			return tx.QueryRow(ctx, `SELECT name FROM products`).Scan(&second)
		})
	}()
	pgtest.Await(t, f.url, `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'transactionid')`)
	require.NoError(t, earlier.Commit(ctx))
	require.NoError(t, <-result)
	require.Equal(t, "new", state)
	require.Equal(t, "old", joined)
	require.Equal(t, "new", second)
}

func testMoveFromEtcd(t *testing.T, f fixture) {
	const revision = 250_000
	pgtest.Exec(t, f.url, `INSERT INTO orders VALUES ('42', 'new', $1)`, revision)
	earlier, later, _ := takeOver(t, 0, nil)
	requireFencing(t, f, earlier, later)
	require.ErrorIs(t, f.writeOrder(t.Context(), revision+1, "42", "under etcd"), errFenced)
}

func testTwoRestores(t *testing.T, f fixture) {
	pgtest.Exec(t, f.url, `INSERT INTO orders VALUES ('42', 'new')`)
	earlier, later, backup := takeOver(t, 0, nil)
	requireFencing(t, f, earlier, later)
	earlier, later, _ = takeOver(t, time.Minute, bytes.NewReader(backup))
	requireFencing(t, f, earlier, later)

	earlier, later, _ = takeOver(t, 2*time.Minute, bytes.NewReader(backup))
	requireFencing(t, f, earlier, later)
}

// The fence goes back with its row.
func testRestoredRow(t *testing.T, f fixture) {
	pgtest.Exec(t, f.url, `INSERT INTO orders VALUES ('42', 'new'); CREATE TABLE backup AS TABLE orders`)
	earlier, later, _ := takeOver(t, 0, nil)
	requireFencing(t, f, earlier, later)
	pgtest.Exec(t, f.url, `DELETE FROM orders; INSERT INTO orders TABLE backup`)
	requireFencing(t, f, earlier, later) // begins with a successful write of the earlier holder
}
