package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	rafttable "github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// A tableService writes one value for each key. Its invariant is that the first row has the value 1.
type tableService struct {
	value        int
	laterChecked atomic.Int64 // calls of Check that have seen a row on a node that has restarted
}

func (s *tableService) start(config server.Config) (servertest.Node, error) {
	db := rafttable.New(rafttable.Config{})
	node, err := startWith(config, db.StateMachine())
	if err != nil {
		return node, err
	}
	rows := rafttable.Of[int](db, "rows")
	node.Write = func(ctx context.Context, key string) error { return rows.Put(ctx, key, s.value) }
	node.Read = func(ctx context.Context, key string) (bool, error) {
		_, err := rows.Get(ctx, key)
		if errors.Is(err, rafttable.ErrNotFound) {
			return false, nil
		}
		return err == nil, err
	}
	isRestart := node.Server.Node.Status().Last > 10
	node.Check = func() error {
		for row, err := range rows.Local().Scan(context.Background(), "", "") {
			if err != nil || row.Value != 1 {
				return fmt.Errorf("the first row is %d (%v)", row.Value, err)
			}
			if isRestart {
				s.laterChecked.Add(1)
			}
			break
		}
		return nil
	}
	return node, nil
}

func TestCheckFindsAWrongRow(t *testing.T) {
	service := tableService{value: 2}
	require.Regexp(t, `Check fails on n\d after command \d+: the first row is 2 \(<nil>\)`, servertest.Failure(t, 1, service.start))
}

// After a start, Local waits for a Barrier, which waits for Apply, which must therefore not wait for Check.
func TestCheckCanReadRowsAfterARestart(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	service := tableService{value: 1}
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) { servertest.Run(t, seed, service.start) })
	require.NotZero(t, service.laterChecked.Load())
}

type resident struct{ Name, City string }

// An indexService finds its rows by a unique index. Its invariant is that another index has all rows.
type indexService struct{ checkedRows atomic.Int64 }

func (s *indexService) start(config server.Config) (servertest.Node, error) {
	db := rafttable.New(rafttable.Config{})
	residents := rafttable.Of[resident](db, "residents")
	byName := rafttable.Unique(residents, func(r *resident) *string { return &r.Name })
	byCity := rafttable.By(residents, func(r *resident) *string { return &r.City })
	node, err := startWith(config, db.StateMachine())
	if err != nil {
		return node, err
	}
	node.Write = func(ctx context.Context, key string) error { return residents.Put(ctx, key, resident{key, "Oslo"}) }
	node.Read = func(ctx context.Context, key string) (bool, error) {
		_, err := byName.Is(key).Get(ctx)
		if errors.Is(err, rafttable.ErrNotFound) {
			return false, nil
		}
		return err == nil, err
	}
	node.Check = func() error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		rows, rowsErr := residents.Local().Count(ctx, "")
		entries, entriesErr := byCity.Is("Oslo").Local().Count(ctx)
		if err := errors.Join(rowsErr, entriesErr); err != nil || rows != entries {
			return fmt.Errorf("%d rows have %d entries (%v)", rows, entries, err)
		}
		s.checkedRows.Add(int64(rows))
		return nil
	}
	return node, node.Admin.(*admin.Handler).Add(admin.Tables("db", db))
}

// A lookup waits for the build of its index, which waits for Apply, which must therefore not wait for Check.
func TestCheckCanReadAnIndex(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	var service indexService
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) { servertest.Run(t, seed, service.start) })
	require.NotZero(t, service.checkedRows.Load())
}
