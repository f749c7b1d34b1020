//go:build unix

package databases

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/retry/postgres"
	"github.com/parley-go/parley/transport"
)

const errKeyReused = transport.Code("the key was used for another payment")

// pay debits an account once for each idempotency key, and returns the ID of the payment.
func (db database) pay(ctx context.Context, account, key string, amount int64) (string, error) {
	if key == "" {
		return "", fmt.Errorf("%w: the idempotency key is missing", errRefused)
	}
	id := fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q", account, key)))
	return id, db.transact(ctx, pgx.ReadCommitted, func(tx pgx.Tx) error {
		// A concurrent request with the same key waits here until the first one has ended.
		inserted, err := tx.Exec(ctx, `INSERT INTO payments VALUES ($1, $2) ON CONFLICT (id) DO NOTHING`, id, amount)
		if err != nil {
			return err
		}
		if inserted.RowsAffected() == 0 {
			var first int64
			// The lock makes the commit wait for a synchronous standby.
			err := tx.QueryRow(ctx, `SELECT amount FROM payments WHERE id = $1 FOR KEY SHARE`, id).Scan(&first)
			if err == nil && first != amount {
				return errKeyReused
			}
			return err
		}
		debited, err := tx.Exec(ctx, `UPDATE accounts SET balance = balance - $2 WHERE id = $1`, account, amount)
		if err != nil {
			return err
		}
		if debited.RowsAffected() == 0 {
			return errNotFound
		}
		return addEvent(ctx, tx, account, []byte(id)) // if you have an outbox
	})
}

// deduplicate wraps a handler. Close the Store after the HTTP server has shut down.
func deduplicate(url string, next http.Handler) (http.Handler, *postgres.Store, error) {
	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, nil, err
	}
	store, err := postgres.New(stdlib.GetConnector(*config), postgres.Config{})
	if err != nil {
		return nil, nil, err
	}
	once, err := retry.NewDeduplicator(retry.DeduplicateConfig{Scope: userID, Store: store})
	if err != nil {
		return nil, nil, errors.Join(err, store.Close())
	}
	return once.Middleware(next), store, nil
}

// handleFee is not safe to repeat, so it allows a retry only if it has not tried to commit.
func (db database) handleFee(w http.ResponseWriter, r *http.Request) {
	commits := false
	err := db.transact(r.Context(), pgx.ReadCommitted, func(tx pgx.Tx) error {
		_, err := tx.Exec(r.Context(), `UPDATE accounts SET balance = balance - 1 WHERE id = $1`, userID(r))
		commits = err == nil
		return err
	})
	switch {
	case err == nil:
		w.WriteHeader(http.StatusCreated)
	case errors.Is(err, errRefused):
		http.Error(w, "the account is empty", http.StatusPaymentRequired)
	case commits: // even if err matches errConflict, which can be from an earlier attempt
		http.Error(w, "the fee may have been charged", http.StatusServiceUnavailable)
	default:
		w.Header().Set("Retry-After", "1")
		http.Error(w, "nothing was charged", http.StatusServiceUnavailable)
	}
}
