package main

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/raft/rafttest"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// The demo starts this program again, for each node.
func TestMain(m *testing.M) {
	if process.IsChild() {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

func TestDemo(t *testing.T) { require.NoError(t, run(t.Context(), nil, t.Output())) }

func TestArguments(t *testing.T) {
	for args, want := range map[string]string{
		"-h":       "shards serve FLAGS",
		"serve -h": "-voters",
		"sevre":    `no command "sevre"`,
		"demo 5":   "takes no argument",
		"serve":    "flag -dir",
	} {
		var out strings.Builder
		cli.Report(&out, "shards", run(t.Context(), strings.Fields(args), &out))
		require.Contains(t, out.String(), want, args)
	}
}

func TestStoreIsAStateMachine(t *testing.T) {
	sim.Seeds(t, 3, rafttest.Machine[*store]{
		New: newStore,
		Command: func(r *rand.Rand) []byte {
			values := []string{"", "x", "y"}
			conditions := []*string{nil, &values[0], &values[1]}
			return put{Key: keyOf(r.IntN(5)), Value: values[r.IntN(3)], If: conditions[r.IntN(3)]}.encode()
		},
	}.Run)
}

func TestOnlyTheShardsOfAReplacedNodeMove(t *testing.T) {
	nodes := []string{"a", "b", "c", "d", "e"}
	require.Equal(t, nodes, replaceRemoved(nodes, []string{"a", "b", "d", "e"}), "no node can take over yet")
	require.Equal(t, nodes, replaceRemoved(nodes, []string{"a", "b", "c", "d", "e", "f"}), "f is a spare")
	before, err := place(nodes)
	require.NoError(t, err)
	after, err := place(replaceRemoved(nodes, []string{"a", "b", "d", "e", "f", "g"}))
	require.NoError(t, err)
	require.Equal(t, strings.ReplaceAll(fmt.Sprint(before), "c", "f"), fmt.Sprint(after))
}

// A site runs nodes on simulated machines.
type site struct {
	*sim.World
	nodes map[string]*node
}

func configOf(machine *sim.Transport, voters []string) server.Config {
	return server.Config{
		Cluster: "test", Name: machine.Local(), Voters: voters, Seeds: []string{"nodes:7946"}, Dir: "/data", Plaintext: true,
		Logger: slog.New(slog.DiscardHandler), Machine: machine,
	}
}

func (s *site) start(machine *sim.Transport, voters ...string) {
	n, err := startNode(configOf(machine, voters))
	require.NoError(s.T(), err)
	s.nodes[n.name] = n
}

func (s *site) initCluster() { require.NoError(s.T(), s.nodes["a"].server.StartNewCluster()) }

func (s *site) waitUntilReady(name string) {
	ctx, cancel := context.WithTimeout(s.T().Context(), time.Minute)
	defer cancel()
	for s.nodes[name].checkPlaced(ctx) != nil {
		require.True(s.T(), sleep(ctx, period), name)
	}
	for group := range s.nodes[name].server.Host.Nodes() {
		require.NoError(s.T(), group.Ready(ctx), name)
	}
}

func (s *site) send(name, method, key, value string) (status int, answer string) {
	w := httptest.NewRecorder()
	s.nodes[name].routes().ServeHTTP(w, httptest.NewRequest(method, "/keys/"+key, strings.NewReader(value)))
	return w.Code, w.Body.String()
}

func TestNodeWithAnEmptyDiskGetsItsShardsBack(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, s, names := w.T(), &site{World: w, nodes: map[string]*node{}}, []string{"a", "b", "c"}
		machines := []*sim.Transport{w.Join("a"), w.Join("b"), w.Join("c")}
		w.SetDNS("nodes", names...)
		for _, machine := range machines {
			s.start(machine, names...)
			defer func() { require.NoError(t, s.nodes[machine.Local()].server.Close()) }()
		}
		s.initCluster()
		for _, name := range names {
			s.waitUntilReady(name)
		}
		for _, request := range []struct {
			method, key, value string
			status             int
			answer             string
		}{
			{http.MethodPut, "tea", "green", 200, ""},
			{http.MethodPut, "milk", "oat", 200, ""},
			{http.MethodPut, "milk", "", 200, ""},
			{http.MethodGet, "milk", "", 404, "no such key"},
			{http.MethodPut, "tea", "\xff", 400, "UTF-8"},
			{http.MethodPut, "tea", strings.Repeat("x", maxValue+1), 400, "may have 65536 bytes"},
			{http.MethodPut, strings.Repeat("x", maxKey+1), "x", 400, "may have 1024"},
			{http.MethodGet, "tea", "", 200, "green"},
		} {
			status, answer := s.send("b", request.method, request.key, request.value)
			require.Equal(t, request.status, status, answer)
			require.Contains(t, answer, request.answer)
		}

		w.Crash("a")
		_ = s.nodes["a"].server.Close() // fails, because the disk is gone
		w.Wipe("a")
		s.start(w.Restart("a", nil), names...)
		s.waitUntilReady("a")
		require.Equal(t, "green", s.nodes["a"].layout.Load().shards[shardOf("tea")].store.get("tea"))
	})
}

func TestMetricsNameEachShardWithoutALeader(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, s, names := w.T(), &site{World: w, nodes: map[string]*node{}}, []string{"a", "b", "c"}
		w.SetDNS("nodes", names...)
		for _, name := range names {
			s.start(w.Join(name), names...)
			defer s.nodes[name].server.Close()
		}
		s.initCluster()
		s.waitUntilReady("a")
		routes, err := s.nodes["a"].routesWithMetrics()
		require.NoError(t, err)
		require.HTTPBodyNotContains(t, routes.ServeHTTP, http.MethodGet, "/metrics", nil, "no_leader")

		w.Crash("b")
		w.Crash("c")
		time.Sleep(10 * time.Second)
		page := httptest.NewRecorder()
		routes.ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		for i := range shardCount {
			require.Contains(t, page.Body.String(), fmt.Sprintf(`parley_problem{group=%q,kind="no_leader"`, groupName(i)))
		}
	})
}
