package server_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// Otherwise "parley ready" takes a process that is about to stop for its successor.
func TestCloseDrainsTheAdminHandler(t *testing.T) {
	t.Parallel()
	s := startAlone(t)
	page, err := admin.New(admin.Config{})
	require.NoError(t, err)
	status, _ := get(s.Serve("127.0.0.1:0", page), "/v1/readyz")
	require.Equal(t, http.StatusOK, status)

	require.NoError(t, s.Close())
	answer := httptest.NewRecorder()
	page.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/v1/readyz", nil))
	require.Contains(t, answer.Body.String(), "the server is stopping")
}

func TestClientsAreAskedToReconnectDuringTheDrainDelay(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t := w.T()
		s, err := server.Start(server.Config{
			Cluster: "test", Name: "a", Voters: []string{"a"}, Dir: "/data", Plaintext: true, DrainDelay: 10 * time.Second,
			Raft: raft.Config{StateMachine: &counter{}}, Logger: slog.New(slog.DiscardHandler), Machine: w.Join("a"),
		})
		require.NoError(t, err)
		defer s.Close()
		s.Serve(":80", http.RedirectHandler("/shop", http.StatusSeeOther))
		client := &http.Transport{DialContext: w.Join("client").DialContext}
		defer client.CloseIdleConnections()
		isAsked := func(header http.Header) bool {
			request, err := http.NewRequest(http.MethodPost, "http://a/", nil)
			require.NoError(t, err)
			request.Header = header
			response, err := client.RoundTrip(request)
			require.NoError(t, err)
			defer response.Body.Close()
			require.Equal(t, http.StatusSeeOther, response.StatusCode)
			return response.Close
		}

		require.False(t, isAsked(http.Header{}), "before the stop")
		go s.Close()
		time.Sleep(100 * time.Millisecond)
		require.False(t, isAsked(http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}), "an upgrade")
		require.True(t, isAsked(http.Header{}), "on the old connection")
		time.Sleep(8500 * time.Millisecond)
		require.True(t, isAsked(http.Header{}), "on a new connection")
		time.Sleep(500 * time.Millisecond)
		require.False(t, isAsked(http.Header{}), "in the last tenth")
	})
}

// A program with its own server, such as one for gRPC, runs that as a task and answers probes with Health.
func TestTasksEndAfterTheDrainDelay(t *testing.T) {
	for _, row := range []struct {
		name  string
		delay time.Duration
		ports []string
	}{
		{"without Serve", 5 * time.Second, nil},
		{"two ports", 5 * time.Second, []string{":8080", ":8081"}},
		{"no delay", 0, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			logOfStop(t, row.delay, func(t *testing.T, s *server.Server) {
				for _, port := range row.ports {
					s.Serve(port, nil)
				}
				var ended time.Time
				s.Go(func(ctx context.Context) error {
					<-ctx.Done()
					ended = time.Now()
					return nil
				})
				began := time.Now()
				require.NoError(t, s.Close())
				require.InDelta(t, row.delay, ended.Sub(began), float64(100*time.Millisecond))
			})
		})
	}
}

func TestErrorOfATaskDuringTheStopIsAWarning(t *testing.T) {
	for _, row := range []struct {
		name     string
		err      error
		warnings int
	}{
		{"failed flush", io.ErrShortWrite, 1},
		{"cancelled", fmt.Errorf("consumer: %w", context.Canceled), 0},
		{"own HTTP server", http.ErrServerClosed, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			log := logOfStop(t, 0, func(t *testing.T, s *server.Server) {
				s.Serve(":8080", nil)
				s.Go(func(ctx context.Context) error {
					return s.Leases.Every(ctx, "job", time.Minute, func(context.Context, time.Time, lease.Token) error { return nil })
				})
				s.Go(func(ctx context.Context) error {
					<-ctx.Done()
					return row.err
				})
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				require.NoError(t, s.Run(ctx))
			})
			require.Equal(t, row.warnings, strings.Count(log, "level=WARN"), log)
			require.Equal(t, row.warnings, strings.Count(log, row.err.Error()), log)
			require.NotContains(t, log, "level=ERROR")
		})
	}
}

// logOfStop calls stop with a cluster of one node, and returns what the node logs from the beginning of its stop.
func logOfStop(t *testing.T, drainDelay time.Duration, stop func(t *testing.T, s *server.Server)) string {
	var log strings.Builder
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		stop(w.T(), start(w.T(), server.Config{
			Cluster: "test", Name: "a", Voters: []string{"a"}, Dir: "/data", Plaintext: true, DrainDelay: drainDelay,
			Raft: raft.Config{StateMachine: &counter{}}, Logger: slog.New(slog.NewTextHandler(&log, nil)), Machine: w.Join("a"),
		}))
	})
	_, ofStop, hasStopped := strings.Cut(log.String(), "server: stopping")
	require.True(t, hasStopped)
	return ofStop
}

func TestTheErrorForAnOpenStreamNamesDrain(t *testing.T) {
	simulateProbes(t, oneNode, func(t *testing.T, p *probed) {
		p.servers["a"].Serve(":80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}))
		stream, err := p.client.Get("http://a/")
		require.NoError(t, err)
		defer stream.Body.Close()
		require.ErrorContains(t, p.servers["a"].Close(), "still running after 10s: end streams in the method Drain(reason string)")
	})
}
