package server_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft"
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
