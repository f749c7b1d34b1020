//go:build unix

package databases

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport"
)

const errFenced = transport.Code("the order is missing, or another node has taken over")

// readOrder stores the token, so that no earlier holder can change the order afterwards.
func (db database) readOrder(ctx context.Context, token lease.Token, id string) (state string, err error) {
	const read = `UPDATE orders SET fence = $1 WHERE id = $2 AND fence <= $1 RETURNING state`
	err = db.QueryRow(ctx, read, int64(token), id).Scan(&state)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", errFenced
	}
	return state, err
}

func (db database) writeOrder(ctx context.Context, token lease.Token, id, state string) error {
	const write = `UPDATE orders SET state = $3, fence = $1 WHERE id = $2 AND fence <= $1`
	updated, err := db.Exec(ctx, write, int64(token), id, state)
	if err == nil && updated.RowsAffected() == 0 {
		return errFenced
	}
	return err
}
