package server_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// A tableServer is the only server of a service with tables.
type tableServer struct {
	*server.Server
	t    *testing.T
	db   *table.DB
	page *admin.Handler
}

func simulateTableServer(t *testing.T, test func(t *testing.T, s tableServer)) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t := w.T()
		db := table.New(table.Config{})
		s, err := server.Start(server.Config{
			Cluster: "test", Name: "a", Voters: oneNode, Dir: "/data", Plaintext: true,
			Raft: raft.Config{StateMachine: db.StateMachine()}, Logger: discard, Machine: w.Join("a"),
		})
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, s.Node.Ready(t.Context()))
		test(t, tableServer{s, t, db, newPage(t, admin.Config{}, admin.Raft("state", s.Node))})
	})
}

func (s tableServer) problems() []adminapi.Problem {
	w := httptest.NewRecorder()
	s.page.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/"+adminapi.PathStatus, nil))
	var status adminapi.Status
	require.NoError(s.t, json.Unmarshal(w.Body.Bytes(), &status))
	require.True(s.t, status.Ready.OK)
	return status.Problems
}

func TestTaskOutlastsARowThatItCannotDecode(t *testing.T) {
	simulateTableServer(t, func(t *testing.T, s tableServer) {
		require.NoError(t, table.Of[string](s.db, "limits").Put(t.Context(), "ann", "many"))
		limits := table.Of[int](s.db, "limits")
		var runs, states atomic.Int64
		s.Go(func(ctx context.Context) error {
			runs.Add(1)
			for event, err := range limits.Watch(ctx, "", "") {
				if err != nil {
					return fmt.Errorf("limits: %w", err)
				}
				if event.State != nil {
					states.Add(1)
				}
			}
			return nil
		})
		time.Sleep(time.Second)
		require.Empty(t, s.problems(), "one failure is no problem")
		time.Sleep(time.Minute)
		require.EqualValues(t, 31, runs.Load())
		require.True(t, passesProbe(s.Health.Liveness()))
		problems := s.problems()
		require.Len(t, problems, 1)
		require.Equal(t, "task_stale", problems[0].Kind)
		require.Regexp(t, `the task from tasks_test.go:\d+ runs again and again .*"ann" in "limits".*correct or delete that row`, problems[0].Text+problems[0].Details)

		require.NoError(t, limits.Put(t.Context(), "ann", 3))
		time.Sleep(32 * time.Second)
		require.EqualValues(t, 1, states.Load())
		require.Empty(t, s.problems())
	})
}

func TestOnlyATaskThatKeepsFailingIsAProblem(t *testing.T) {
	for length, want := range map[time.Duration]int{0: 1, 10 * time.Second: 1, 29 * time.Second: 1, 31 * time.Second: 0} {
		t.Run(fmt.Sprint("runs of ", length), func(t *testing.T) {
			simulateTableServer(t, func(t *testing.T, s tableServer) {
				for range 3 { // they share one problem
					s.Go(func(context.Context) error { time.Sleep(length); return table.ErrStale })
				}
				time.Sleep(70 * time.Second)
				for range 20 {
					require.Len(t, s.problems(), want)
					time.Sleep(1700 * time.Millisecond)
				}
			})
		})
	}
}

func TestTaskThatHasRunAgainEndsLikeAnyOther(t *testing.T) {
	for name, result := range map[string]error{"success": nil, "failure": errors.New("the disk is gone")} {
		t.Run(name, func(t *testing.T) {
			simulateTableServer(t, func(t *testing.T, s tableServer) {
				runs := 0
				s.Go(func(context.Context) error {
					runs++
					if runs <= 3 {
						return table.ErrStale
					}
					return result
				})
				time.Sleep(5 * time.Second)
				require.Len(t, s.problems(), 1)
				time.Sleep(2 * time.Second)
				require.Empty(t, s.problems())
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				require.ErrorIs(t, s.Run(ctx), result)
				require.Equal(t, 4, runs)
			})
		})
	}
}

func TestCloseEndsThePauseOfATask(t *testing.T) {
	simulateTableServer(t, func(t *testing.T, s tableServer) {
		runs := 0
		s.Go(func(context.Context) error { runs++; return table.ErrStale })
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, s.Close())
		require.Equal(t, 1, runs)
	})
}
