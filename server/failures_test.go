package server_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// simulateAlone calls f with a cluster of one node. Then it closes the server, and returns the errors
// in its log.
func simulateAlone(t *testing.T, state raft.Config, f func(t *testing.T, s *server.Server)) string {
	var log strings.Builder
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		s := start(w.T(), server.Config{
			Cluster: "test", Name: "a", Voters: []string{"a"}, Dir: "/data", Plaintext: true, Raft: state, Machine: w.Join("a"),
			Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError})),
		})
		defer s.Close()
		f(w.T(), s)
	})
	return log.String()
}

func TestFailureIsLoggedWithoutRun(t *testing.T) {
	for _, row := range []struct {
		name string
		fail func(s *server.Server)
		want string
	}{
		{"task", func(s *server.Server) { s.Go(func(context.Context) error { return io.ErrNoProgress }) }, io.ErrNoProgress.Error()},
		{"port in use", func(s *server.Server) { s.Serve(":7946", nil) }, "server: HTTP: listen"},
		{"state machine", func(s *server.Server) { _, _ = s.Propose(context.Background(), nil) }, io.ErrShortWrite.Error()},
	} {
		t.Run(row.name, func(t *testing.T) {
			log := simulateAlone(t, raft.Config{StateMachine: &brokenMachine{}}, func(_ *testing.T, s *server.Server) {
				row.fail(s)
				time.Sleep(time.Second)
			})
			require.Regexp(t, `"server: failed".*`+row.want, log)
			require.Equal(t, 1, strings.Count(log, "server: failed"), log)
		})
	}
}

func TestServerWithoutRunGoesOnAndLogsEachFailedTask(t *testing.T) {
	log := simulateAlone(t, raft.Config{StateMachine: &counter{}}, func(t *testing.T, s *server.Server) {
		for range 2 {
			s.Go(func(context.Context) error { return io.ErrNoProgress })
			time.Sleep(time.Second)
			_, err := s.Propose(t.Context(), nil)
			require.NoError(t, err)
		}
		require.NoError(t, s.Close())
	})
	require.Equal(t, 2, strings.Count(log, "server: failed"), log)
}

func TestOrdinaryStopLogsNoError(t *testing.T) {
	log := simulateAlone(t, raft.Config{StateMachine: &counter{}}, func(t *testing.T, s *server.Server) {
		s.Serve(":8080", nil)
		s.Go(func(context.Context) error { return nil })
		s.Go(func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		})
		time.Sleep(time.Second)
		require.NoError(t, s.Close())
	})
	require.Empty(t, log)
}

func TestLivenessFailsAfterAFailureWithoutRun(t *testing.T) {
	simulateAlone(t, raft.Config{StateMachine: &counter{}}, func(t *testing.T, s *server.Server) {
		probe := func() *httptest.ResponseRecorder {
			time.Sleep(time.Second)
			w := httptest.NewRecorder()
			s.Health.Liveness().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/healthz", nil))
			return w
		}
		require.Equal(t, http.StatusOK, probe().Code)
		s.Go(func(context.Context) error { return errors.New("wrong password of user 4711") })
		w := probe()
		require.Equal(t, http.StatusServiceUnavailable, w.Code)
		require.NotContains(t, w.Body.String(), "4711")
	})
}

func TestLogIsEmptyWhileCalmAndStopsGrowingInAnOutage(t *testing.T) {
	log := logtest.CaptureDefault(t)
	abc := []string{"a", "b", "c"}
	simulate(t, 1, abc, nil, func(t *testing.T, s *site) {
		s.logger = slog.Default()
		s.crash("a")
		s.start("a")
		s.requireReady(abc...)
		var done atomic.Int64
		s.runJob("a", &done)
		time.Sleep(30 * time.Second)
		calm := log.Lines()
		time.Sleep(time.Minute)
		require.Equal(t, calm, log.Lines())

		ofGroups := regexp.MustCompile(`msg="(server|raft|lease): `) // gossip and tcp test their own lines
		groupLines := func() []string {
			return slices.DeleteFunc(log.Lines(), func(line string) bool { return !ofGroups.MatchString(line) })
		}
		before := groupLines()
		s.crash("b")
		s.crash("c")
		time.Sleep(time.Minute)
		outage := groupLines()
		require.Contains(t, strings.Join(outage, "\n"), "no leader")
		require.LessOrEqual(t, len(outage)-len(before), 4, outage)
		time.Sleep(5 * time.Minute)
		require.Equal(t, outage, groupLines())
	})
}
