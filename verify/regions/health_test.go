package regions

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/raft"
)

// atEachDistance goes up to the longest round trip that the default election timeout allows.
func atEachDistance(t *testing.T, f func(c *cell)) {
	trips := []time.Duration{490 * ms}
	if *all {
		trips = append(trips, 2*ms, 130*ms, 260*ms, 330*ms, 400*ms)
	}
	for _, rtt := range trips {
		t.Run(rtt.String(), func(t *testing.T) { onCell(t, link{rtt, 100}, 100, f) })
	}
}

func get(h http.Handler, path string) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	h.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
	return response
}

func TestTheStatusOfAFarGroupIsTrueAfterIdling(t *testing.T) {
	atEachDistance(t, func(c *cell) {
		g := c.raftGroup(raft.Config{StateMachine: fixedResult{}})
		for i, n := range g.nodes[:2] {
			pause(6 * time.Minute) // the followers close their connections to each other
			page := must(admin.New(admin.Config{Node: names[i]}, admin.Raft("state", n)))
			var status adminapi.Status
			require.NoError(c.t, json.Unmarshal(get(page, "/v1/status").Body.Bytes(), &status))
			require.Empty(c.t, status.Problems)
			require.True(c.t, status.Ready.OK, status.Ready)
			require.True(c.t, status.CanStop.OK, status.CanStop)
		}
		c.cutOff("c")
		require.ErrorIs(c.t, g.hosts[0].CanStop(c.ctx), raft.ErrUnsafe)
	})
}

func TestAFarServerIsReadyUntilItIsCutOff(t *testing.T) {
	atEachDistance(t, func(c *cell) {
		servers, _, _ := c.startServers()
		expect := func(i, code int) {
			began := time.Now()
			response := get(servers[i].Health.Readiness(), "/readyz")
			require.Equal(c.t, code, response.Code, response.Body)
			require.LessOrEqual(c.t, time.Since(began), 750*ms)
		}
		c.watch(170*ms, func() { _ = servers[0].Node.Barrier(c.ctx) })
		c.watch(170*ms, func() { _, _ = servers[0].Propose(c.ctx, c.body(0)) })
		for i := range 15 {
			pause(730 * ms)
			expect(i%3, http.StatusOK)
			require.NoError(c.t, servers[i%3].Host.CanStop(c.ctx))
		}
		c.cancel()
		pause(100 * ms) // a probe keeps its result for that long
		c.cutOff("127.0.0.3:7946")
		expect(2, http.StatusServiceUnavailable)
		expect(1, http.StatusOK)
		c.cutOff("127.0.0.1:7946")
		pause(c.rtt)
		expect(0, http.StatusServiceUnavailable)
	})
}
