//go:build unix

package databases

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

func TestTransactionsAreRetriedOnlyAfterConflicts(t *testing.T) {
	runOnOneServer(t, map[string]func(*testing.T, fixture){
		"hot row":     testHotRow,
		"deadlock":    testDeadlock,
		"answers":     testAnswers,
		"outage":      testOutage,
		"lost commit": testLostCommit,
	})
}

const debit = `UPDATE accounts SET balance = balance - 1 WHERE id = $1`

// collide runs n transactions, whose first attempts wait for each other between two statements.
// It returns the number of attempts.
func collide(t *testing.T, f fixture, n int, level pgx.TxIsoLevel, first string, rows func(i int) (first, second string)) int {
	var attempts atomic.Int64
	var halfway, done sync.WaitGroup
	halfway.Add(n)
	for i := range n {
		arrive := sync.OnceFunc(halfway.Done)
		firstRow, secondRow := rows(i)
		done.Go(func() {
			defer arrive()
			assert.NoError(t, f.transact(t.Context(), level, func(tx pgx.Tx) error {
				attempts.Add(1)
				if _, err := tx.Exec(t.Context(), first, firstRow); err != nil {
					return err
				}
				arrive()
				halfway.Wait()
				_, err := tx.Exec(t.Context(), debit, secondRow)
				return err
			}))
		})
	}
	done.Wait()
	return int(attempts.Load())
}

func testHotRow(t *testing.T, f fixture) {
	sameRow := func(int) (string, string) { return "alice", "alice" }
	for range 10 {
		attempts := collide(t, f, 8, pgx.Serializable, `SELECT FROM accounts WHERE id = $1`, sameRow)
		require.GreaterOrEqual(t, attempts, 8+7)
	}
	require.Equal(t, 80, f.debited(t))
}

func testDeadlock(t *testing.T, f fixture) {
	f.database = connect(t, f.url+"&deadlock_timeout=20")
	crosswise := func(i int) (string, string) { return accounts[i], accounts[1-i] }
	require.Greater(t, collide(t, f, 2, pgx.ReadCommitted, debit, crosswise), 2)
	require.Equal(t, 4, f.debited(t))
}

func testAnswers(t *testing.T, f fixture) {
	for statement, want := range map[string]error{
		`SELECT FROM accounts WHERE id = 'nobody'`: errNotFound,
		`INSERT INTO accounts VALUES ('alice', 1)`: errRefused,
		`UPDATE accounts SET balance = 'much'`:     errRefused,
	} {
		t.Run(statement, func(t *testing.T) {
			attempts := 0
			for range 20 {
				require.ErrorIs(t, f.transact(t.Context(), pgx.ReadCommitted, func(tx pgx.Tx) error {
					attempts++
					return tx.QueryRow(t.Context(), statement).Scan()
				}), want)
			}
			require.Equal(t, 20, attempts)
		})
	}
}

func testOutage(t *testing.T, f fixture) {
	f.server.Crash(t)
	defer f.server.Resume(t)
	var err error
	for call := 0; call < 100 && !errors.Is(err, breaker.ErrOpen); call++ {
		_, err = f.pay(t.Context(), "alice", "key", 1)
	}
	require.ErrorIs(t, err, breaker.ErrOpen)
}

func testLostCommit(t *testing.T, f fixture) {
	f.proxy.LoseAnswer("COMMIT")
	require.Error(t, f.transact(t.Context(), pgx.ReadCommitted, func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), debit, "alice")
		return err
	}))
	require.Equal(t, 1, f.debited(t))
}
