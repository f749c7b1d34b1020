package main

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/sim"
)

var (
	visit = request{Room: "lobby", Visit: true}
	read  = request{Room: "lobby"}
)

func mustLoad(t *testing.T, db database, token lease.Token) *shard {
	s, err := loadShard(t.Context(), db, shardOf(visit.Room), token)
	require.NoError(t, err)
	return s
}

// A process that wakes up can serve a request before the context of its lease ends. The simulator cannot
// stop a node's timers, so the old owner here has a context that never ends.
func TestPausedOwner(t *testing.T) {
	for _, c := range []struct {
		name    string
		wrap    func(database) database
		request request
		err     error
		want    violations
	}{
		{"visit", intact, visit, errNotOwner, violations{}},
		{"read", intact, read, errNotOwner, violations{}},
		{"visit without fencing", withoutFencing, visit, nil, violations{lost: 1}},
		{"read without fencing", withoutFencing, read, nil, violations{stale: 1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			sim.Run(t, sim.Config{}, func(w *sim.World) {
				t, db, h := w.T(), &standInDatabase{}, newHistory()
				serveDatabase(w.Join("db"), c.wrap(db))
				old := mustLoad(t, remoteDatabase{w.Join("old"), "db"}, 1)
				require.NoError(t, h.send(t.Context(), old.serve, visit))
				next := mustLoad(t, remoteDatabase{w.Join("next"), "db"}, 2)
				require.NoError(t, h.send(t.Context(), next.serve, visit))

				require.ErrorIs(t, h.send(t.Context(), old.serve, c.request), c.err)
				require.Equal(t, c.want, h.compare(db.stored()).violations)
			})
		})
	}
}

func TestLoadAloneFencesTheOldOwner(t *testing.T) {
	db := &standInDatabase{}
	old := mustLoad(t, db, 1)
	mustLoad(t, db, 2)
	_, err := old.serve(t.Context(), visit)
	require.ErrorIs(t, err, errNotOwner)
	require.Zero(t, db.stored()[visit.Room])
}

// A slowDatabase needs a second for each save.
type slowDatabase struct{ standInDatabase }

func (db *slowDatabase) save(ctx context.Context, id int, token lease.Token, changed map[string]room) error {
	sleep(ctx, time.Second)
	if err := ctx.Err(); err != nil {
		return err
	}
	return db.standInDatabase.save(ctx, id, token, changed)
}

func TestBurstWithTimeoutsKeepsTheShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustLoad(t, &slowDatabase{}, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
		defer cancel()
		var clients sync.WaitGroup
		for range 100 {
			clients.Go(func() { _, _ = s.serve(ctx, visit) })
		}
		clients.Wait()
		got, err := s.serve(t.Context(), read)
		require.NoError(t, err)
		require.Equal(t, 3, got.Visits, "the saves that began before the timeout")
	})
}

func TestHandoverWaitsOnlyForTheRunningSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := &slowDatabase{}
		s := mustLoad(t, db, 1)
		var clients sync.WaitGroup
		defer clients.Wait()
		for _, want := range []error{nil, errNotOwner} {
			clients.Go(func() {
				_, err := s.serve(t.Context(), visit)
				assert.ErrorIs(t, err, want)
			})
			synctest.Wait()
		}
		s.giveUp(nil)
		require.ErrorIs(t, s.wait(), context.Canceled)
		require.Equal(t, 1, db.stored()[visit.Room].Visits)
	})
}
