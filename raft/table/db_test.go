package table_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

func TestMistakesAreLoud(t *testing.T) {
	require.ErrorContains(t, table.Of[int](table.New(table.Config{}), "t").Put(t.Context(), "k", 1), "has no node")
	withCluster(t, table.Config{}, func(c *cluster) {
		t, db := c.t, c.dbs["a"]
		_, err := c.nodes["a"].Propose(c.ctx, []byte("not a command"))
		require.ErrorIs(t, err, raft.ErrRefused)
		_, err = raft.Start(raft.Config{Transport: c.Join("d"), Storage: raft.NewMemoryStorage(), StateMachine: db.StateMachine()})
		require.ErrorContains(t, err, "table.New for each start")
		type hidden struct{ n int }
		require.ErrorContains(t, table.Of[hidden](db, "t").Put(c.ctx, "k", hidden{1}), "drop the field n")
		require.ErrorIs(t, table.Of[[]byte](db, "t").Put(c.ctx, "k", make([]byte, 2<<20)), raft.ErrTooLarge)
		require.NoError(t, table.Of[string](db, "ints").Put(c.ctx, "k", "text"))
		_, err = c.ints("a").Update(c.ctx, "k", increment)
		require.ErrorContains(t, err, `the value of "k" in "ints"`)
		require.ErrorContains(t, db.Atomically(c.ctx, func(tx *table.Tx) error { return c.ints("b").In(tx).Put("k", 1) }), "another DB")
	})
}

func TestNameThatNoOperatorCouldReachIsRefused(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		for _, name := range []string{"a\xff", "a\uFFFD", "a\x00"} {
			rows := table.Of[int](g.dbs[0], name)
			_, err := rows.Update(g.ctx, "k", increment)
			for _, err := range []error{err, rows.Put(g.ctx, "k", 1)} {
				require.ErrorIs(g.T(), err, raft.ErrDropped)
				require.ErrorContains(g.T(), err, "the name has invalid UTF-8")
			}
		}
		g.must(table.Of[int](g.dbs[0], "Äpfel und Birnen").Put(g.ctx, "k", 1))
		_, err := g.dbs[0].RetryStore("a\xff").Claim(g.ctx, "k", []byte("claim"), time.Second) // it is no table
		g.must(err)
		g.want(g.dbs[0].Stats().Rows, "map[Äpfel und Birnen:1]")
	})
}

func TestFull(t *testing.T) {
	withCluster(t, table.Config{MaxBytes: 300}, func(c *cluster) {
		c.put("a", "1", 1)
		c.put("a", "2", 1)
		err := c.ints("b").Put(c.ctx, "3", 1)
		require.ErrorIs(c.t, err, table.ErrFull)
		require.ErrorIs(c.t, err, raft.ErrDropped)
		c.config.MaxBytes = 1 // the replay must not use the new limit
		c.restartAll(nil)
		c.put("a", "1", 2)
		require.NoError(c.t, c.ints("c").Delete(c.ctx, "1"))
		require.Equal(c.t, map[string]int{"2": 1}, c.first("b", "", "").State)
	})
}

func TestDBOffersNoRestoreOfOneReplica(t *testing.T) {
	if _, ok := any(table.New(table.Config{})).(interface{ Restore(io.Reader) error }); ok {
		t.Error("a call of Restore on a running node would make the replicas differ")
	}
}

func TestDBCanBeAnAddedGroup(t *testing.T) {
	withServers(t, func(w *sim.World, servers []*server.Server, _ []*table.DB) {
		var tables []table.Table[int]
		for _, s := range servers {
			db := table.New(table.Config{})
			_, err := s.StartGroup(raft.Config{Group: "keys", StateMachine: db.StateMachine(), Voters: names})
			require.NoError(w.T(), err)
			tables = append(tables, table.Of[int](db, "t"))
		}
		require.NoError(w.T(), tables[0].Put(context.Background(), "k", 7))
		if row, err := tables[2].Get(context.Background(), "k"); row.Value != 7 {
			w.T().Error(row, err)
		}
	})
}

func TestServerCannotBeStoppedByAForeignCommand(t *testing.T) {
	withServers(t, func(w *sim.World, servers []*server.Server, dbs []*table.DB) {
		if _, err := servers[1].Propose(context.Background(), []byte(`{"op":"put"}`)); !errors.Is(err, raft.ErrRefused) {
			w.T().Errorf("got %v, want raft.ErrRefused", err)
		}
		require.NoError(w.T(), table.Of[int](dbs[1], "t").Put(context.Background(), "k", 1))
	})
}

func TestNodeThatNeverHadAMajorityStopsAtOnce(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		c.Partition(names[:1], names[1:2], names[2:])
		c.restartAll(nil)
		time.Sleep(5 * time.Second)
		ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
		defer cancel()
		began := time.Now()
		require.NoError(c.t, c.nodes["a"].Shutdown(ctx))
		require.Less(c.t, time.Since(began), 100*time.Millisecond)
	})
}

func TestWatchDoesNotDelayAStopWithoutMajority(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		last := make(chan error, 1)
		watch := func() {
			var err error
			for _, err = range g.ints(1).Watch(g.ctx, "", "") {
			}
			last <- err
		}
		go watch()
		time.Sleep(time.Second)
		g.Partition(names[:1], names[1:2], names[2:])
		time.Sleep(4 * time.Second)
		began := time.Now()
		g.want(g.nodes[1].Shutdown(g.ctx), nil)
		require.ErrorIs(g.T(), <-last, raft.ErrClosed)
		watch()
		require.ErrorIs(g.T(), <-last, raft.ErrClosed, "a watch that begins after the stop")
		require.Less(g.T(), time.Since(began), 100*time.Millisecond)
	})
}

func TestFirstLocalReadWorksInAnOutage(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		c.put("a", "k", 1)
		c.restartAll(nil)
		time.Sleep(10 * time.Second)
		c.Partition(names[:1], names[1:2], names[2:])
		ctx, cancel := context.WithTimeout(c.ctx, time.Second)
		defer cancel()
		row, err := c.ints("a").Local().Get(ctx, "k")
		require.NoError(c.t, err)
		require.Equal(c.t, 1, row.Value)
	})
}
