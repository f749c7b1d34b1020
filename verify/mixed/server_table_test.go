package mixed

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
)

// A wordTable keeps each word under its position. It also writes rows that expire during the test, so that
// the comparison of the replicas covers TTLs.
type wordTable struct {
	db            *table.DB
	counts        table.Table[int]
	words, recent table.Table[string]
}

func newWordTable() *wordTable {
	db := table.New(table.Config{})
	return &wordTable{
		db:     db,
		counts: table.Of[int](db, "counts"),
		words:  table.Of[string](db, "words"),
		recent: table.Of[string](db, "recent").WithTTL(time.Second),
	}
}

func (w *wordTable) stateMachine() raft.StateMachine { return w.db.StateMachine() }

func (w *wordTable) add(ctx context.Context, _ *server.Server, word string) (position string, err error) {
	err = w.db.Atomically(ctx, func(tx *table.Tx) error {
		count, err := w.counts.In(tx).Update("words", func(count *int, _ bool) error {
			*count++
			return nil
		})
		position = fmt.Sprintf("%08d", count-1)
		return errors.Join(err, w.words.In(tx).Put(position, word), w.recent.In(tx).Put(position, word))
	})
	return position, err
}

func (w *wordTable) read(ctx context.Context, _ *server.Server) (words []string, err error) {
	for row, err := range w.words.Scan(ctx, "", "") {
		if err != nil {
			return nil, err
		}
		words = append(words, row.Value)
	}
	return words, nil
}
