package table_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func TestLocalSeesTheWritesOfItsNode(t *testing.T) {
	for name, write := range map[string]func(g *group, n int) error{
		"Put":    func(g *group, n int) error { return g.ints(1).Put(g.ctx, "k", n) },
		"Update": func(g *group, _ int) error { _, err := g.ints(1).Update(g.ctx, "k", increment); return err },
		"Atomically": func(g *group, n int) error {
			return g.dbs[1].Atomically(g.ctx, func(tx *table.Tx) error { return g.ints(1).In(tx).Put("k", n) })
		},
		"Rewrite": func(g *group, n int) error {
			return g.ints(1).Rewrite(g.ctx, "", func(_ *table.Tx, row *table.Row[int]) error { row.Value = n; return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, table.Config{}, func(g *group) {
				g.must(g.ints(1).Put(g.ctx, "k", 0))
				for n := 1; n <= 20; n++ {
					g.must(write(g, n))
					row, err := g.ints(1).Local().Get(g.ctx, "k")
					g.must(err)
					g.want(row.Value, n)
				}
			})
		})
	}
}

func TestWorkerThatScansLocallyRunsEachJobOnce(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		jobs := g.ints(1)
		fillRows(g, jobs, "", 30, 1)
		for range 30 {
			first := page(jobs.Local().Scan(g.ctx, "", ""), 1)
			require.Len(g.T(), first, 1)
			g.must(jobs.Delete(g.ctx, first[0]))
		}
		g.want(g.content(), "")
	})
}

// A follower is cut off at each moment of a write, also between the answer and its own Apply.
func TestWriteTellsTheTruthIfItsNodeIsCutOff(t *testing.T) {
	waited := 0
	for after := 3 * time.Millisecond; after < 8*time.Millisecond; after += 250 * time.Microsecond {
		withGroup(t, table.Config{}, func(g *group) {
			g.must(g.ints(1).Put(g.ctx, "k", 1))
			cut := time.AfterFunc(after, func() { g.Partition(g.names[1:2], []string{g.names[0], g.names[2]}) })
			defer cut.Stop()
			ctx, cancel := context.WithTimeout(g.ctx, 100*time.Millisecond)
			defer cancel()
			err := g.ints(1).Put(ctx, "k", 2)
			if !errors.Is(err, raft.ErrUncertain) {
				g.must(err)
				g.want(g.content(), "k=2")
			}
			if err == nil && ctx.Err() != nil {
				waited++
			}
			began := time.Now()
			_, err = g.ints(1).Local().Get(g.ctx, "k")
			g.must(err)
			g.want(time.Since(began), time.Duration(0))
		})
	}
	require.Positive(t, waited, "no write was cut off while it waited for its node")
}

func TestWriteReturnsIfItsNodeIsRemoved(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.must(g.ints(1).Put(g.ctx, "k", 0))
		g.must(g.nodes[0].Remove(g.ctx, g.names[1]))
		ctx, cancel := context.WithTimeout(g.ctx, 5*time.Second)
		defer cancel()
		g.must(g.ints(1).Put(ctx, "k", 1))
		g.must(ctx.Err())
		g.want(g.content(), "k=1")
		require.ErrorIs(t, g.ints(1).Put(ctx, "k", 2), raft.ErrRemoved)
	})
}

// The follower is so far behind that its write reaches it within a snapshot, or just after one.
func TestWriteReturnsIfItsNodeLoadsASnapshot(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.must(g.ints(1).Put(g.ctx, "k", 0))
		g.Partition(g.names[1:2], []string{g.names[0], g.names[2]})
		for i := range 20 {
			g.must(g.ints(0).Put(g.ctx, fmt.Sprint(i), i))
		}
		g.must(g.nodes[0].Snapshot(g.ctx))
		g.Heal()
		ctx, cancel := context.WithTimeout(g.ctx, time.Minute)
		defer cancel()
		g.must(g.ints(1).Put(ctx, "k", 1))
		g.must(ctx.Err())
		row, err := g.ints(1).Local().Get(ctx, "k")
		g.must(err)
		g.want(row.Value, 1)
	})
}
