package server_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/internal/ops/diagnose"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/sim"
)

type customer struct{ Email string }

func customersOf(db *table.DB) table.Table[customer] { return table.Of[customer](db, "customers") }

func declareEmail(db *table.DB) {
	table.Unique(customersOf(db), func(c *customer) *string { return &c.Email })
}

// An indexSite has the servers a, b and c, whose state is a table.DB.
type indexSite struct {
	*site
	dbs map[string]*table.DB

	hasIndex bool  // for later starts
	maxBytes int64 // for later starts
}

// tooSmall is room for the rows of load, but not for their index.
const tooSmall = 10_000

// simulateIndexes calls f when the servers of a new cluster have started.
func simulateIndexes(t *testing.T, hasIndex bool, f func(t *testing.T, s *indexSite)) {
	simulateEmpty(t, 1, func(t *testing.T, empty *site) {
		s := &indexSite{site: empty, dbs: map[string]*table.DB{}, hasIndex: hasIndex}
		s.newState = func(name string) raft.StateMachine {
			s.dbs[name] = table.New(table.Config{MaxBytes: s.maxBytes})
			if s.hasIndex {
				declareEmail(s.dbs[name])
			}
			return s.dbs[name].StateMachine()
		}
		s.startAll(abc...)
		f(t, s)
	})
}

// load starts the cluster, and writes 9 kB of rows.
func (s *indexSite) load() {
	s.startNewCluster("a")
	require.NoError(s.T(), s.dbs["a"].Atomically(s.within(time.Minute), func(tx *table.Tx) error {
		for i := range 50 {
			c := customer{Email: fmt.Sprint(i, "@example.com")}
			if err := customersOf(s.dbs["a"]).In(tx).Put(fmt.Sprint(i), c); err != nil {
				return err
			}
		}
		return nil
	}))
	s.awaitProbes(abc...)
}

func (s *indexSite) deploy(names ...string) {
	for _, name := range names {
		s.crash(name)
	}
	s.startAll(names...)
}

func (s *indexSite) awaitProbes(names ...string) {
	s.T().Helper()
	limit := s.within(time.Minute)
	for _, name := range names {
		for !passesProbe(s.servers[name].Health.Readiness()) {
			require.NoError(s.T(), limit.Err(), "%s: %s", name, record(s.servers[name].Health.Readiness()).Body)
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// requireServing waits for the probes of nodes, which must then refuse a duplicate without waiting for a build.
func (s *indexSite) requireServing(names ...string) {
	s.T().Helper()
	for _, name := range names {
		s.awaitProbes(name)
		require.True(s.T(), s.dbs[name].Stats().Indexes[0].Ready, name)
		err := customersOf(s.dbs[name]).Put(s.within(time.Second), "twin", customer{Email: "49@example.com"})
		require.ErrorIs(s.T(), err, table.ErrDuplicate, name)
	}
}

// requireUnready requires that a node is alive but not ready, and that its probe names a cause. It returns the status.
func (s *indexSite) requireUnready(name, cause string) (status adminapi.Status) {
	t, node := s.T(), s.servers[name]
	t.Helper()
	require.True(t, passesProbe(node.Health.Liveness()))
	probe := record(node.Health.Readiness())
	require.Equal(t, http.StatusServiceUnavailable, probe.Code)
	require.Contains(t, probe.Body.String(), cause)
	page := newPage(t, admin.Config{}, admin.Raft("state", node.Node), admin.Tables("db", s.dbs[name]))
	require.NoError(t, json.Unmarshal(record(page).Body.Bytes(), &status))
	require.False(t, status.Ready.OK)
	return status
}

// causesIn returns the kinds of the problems of the DB that follow from no other.
func causesIn(status adminapi.Status) (kinds []diagnose.Kind) {
	for _, p := range status.Problems {
		if p.Part == "db" && p.Cause == nil {
			kinds = append(kinds, diagnose.Kind(p.Kind))
		}
	}
	return kinds
}

func TestRollingDeployOfAnIndexWaitsForTheBuild(t *testing.T) {
	simulateIndexes(t, false, func(t *testing.T, s *indexSite) {
		s.load()
		for _, other := range abc[1:] { // so that the build takes a while
			s.Link("a", other).Set(sim.Faults{Delay: sim.Uniform(100*time.Millisecond, 100*time.Millisecond)})
		}
		s.hasIndex = true
		for _, name := range abc {
			s.deploy(name)
			s.requireServing(name)
			s.awaitProbes(abc...)
		}
	})
}

func TestIndexWithoutRoomStopsADeployAtItsFirstNode(t *testing.T) {
	simulateIndexes(t, false, func(t *testing.T, s *indexSite) {
		s.load()
		s.hasIndex = true
		s.maxBytes = tooSmall
		s.deploy("a")
		time.Sleep(20 * time.Second)
		status := s.requireUnready("a", "MaxBytes")
		require.EqualValues(t, diagnose.IndexBlocked, status.Problems[0].Kind)
		require.Contains(t, status.Problems[0].Text, "MaxBytes")
		require.True(t, status.CanStop.OK, "a rollback must be able to stop the node")

		s.awaitProbes("b", "c")
		require.NoError(t, customersOf(s.dbs["b"]).Put(s.within(time.Second), "new", customer{}))
		_, err := s.servers["a"].Leases.Acquire(s.within(10*time.Second), "job")
		require.Error(t, err, "a node without its index must take no lease")
		held, err := s.servers["b"].Leases.Acquire(s.within(10*time.Second), "job")
		require.NoError(t, err)
		held.Release()

		s.hasIndex = false
		s.deploy("a")
		s.awaitProbes("a")
		time.Sleep(5 * time.Second)
		require.Empty(t, s.dbs["b"].Stats().Indexes)
	})
}

// A rollout may wait for "parley ready" instead of the probe of the server.
func TestPageWithoutTablesStopsADeployToo(t *testing.T) {
	simulateIndexes(t, false, func(t *testing.T, s *indexSite) {
		s.load()
		s.hasIndex = true
		s.maxBytes = tooSmall
		s.deploy("a")
		time.Sleep(20 * time.Second)
		for _, part := range []admin.Part{admin.Raft("state", s.servers["a"].Node), admin.RaftHost("groups", s.servers["a"].Host)} {
			var status adminapi.Status
			page := newPage(t, admin.Config{}, part)
			require.NoError(t, json.Unmarshal(record(page).Body.Bytes(), &status))
			require.False(t, status.Ready.OK)
			require.Contains(t, status.Problems[0].Text, "MaxBytes")
			require.True(t, status.CanStop.OK, "a rollback must be able to stop the node")
		}
	})
}

func TestFirstIndexNamesTheMemberThatIsDown(t *testing.T) {
	simulateIndexes(t, false, func(t *testing.T, s *indexSite) {
		s.load()
		s.crash("c")
		s.hasIndex = true
		s.deploy("a")
		time.Sleep(30 * time.Second)
		status := s.requireUnready("a", `\"c\"`)
		require.EqualValues(t, diagnose.IndexBlocked, status.Problems[0].Kind)
		require.Contains(t, status.Problems[0].Text, `"c"`)
		s.awaitProbes("b")

		s.hasIndex = false
		s.start("c")
		s.requireServing("a")
	})
}

func TestBuiltIndexKeepsNoNodeFromBeingReady(t *testing.T) {
	for name, disturb := range map[string]func(s *indexSite) (serving []string){
		"first start":     func(*indexSite) []string { return abc },
		"restart of one":  func(s *indexSite) []string { s.deploy("b"); return abc },
		"restart of all":  func(s *indexSite) []string { s.deploy(abc...); return abc },
		"one stays down":  func(s *indexSite) []string { s.crash("c"); s.deploy("a", "b"); return abc[:2] },
		"one has no disk": func(s *indexSite) []string { s.loseDisks("b"); return abc },
		"a new voter":     func(s *indexSite) []string { s.addVoters("d"); return []string{"d"} },
		"nearly full":     func(s *indexSite) []string { s.maxBytes = 18_000; s.deploy(abc...); return abc },
	} {
		t.Run(name, func(t *testing.T) {
			simulateIndexes(t, true, func(_ *testing.T, s *indexSite) {
				s.load()
				s.requireServing(disturb(s)...)
			})
		})
	}
}

func TestRestoreWaitsForTheStepAndThenForItsIndex(t *testing.T) {
	for name, backupHasIndex := range map[string]bool{"with the index": true, "from before the index": false} {
		t.Run(name, func(t *testing.T) {
			simulateIndexes(t, backupHasIndex, func(t *testing.T, s *indexSite) {
				s.load()
				s.backup = s.backUp(s.servers["a"].Node)
				s.hasIndex = true
				s.loseDisks(abc...)
				time.Sleep(20 * time.Second)
				require.Empty(t, causesIn(s.requireUnready("a", "parley init")))
				s.startNewCluster("a")
				s.requireServing(abc...)
			})
		})
	}
}

func TestNodeWithoutALeaderDoesNotBlameItsIndex(t *testing.T) {
	simulateIndexes(t, true, func(t *testing.T, s *indexSite) {
		time.Sleep(20 * time.Second)
		require.Empty(t, causesIn(s.requireUnready("a", "parley init")))
		err := customersOf(s.dbs["a"]).Put(s.within(5*time.Second), "early", customer{})
		require.ErrorIs(t, err, raft.ErrDropped)
		require.ErrorContains(t, err, "parley init")

		s.load()
		s.crash("b")
		s.crash("c")
		s.deploy("a")
		time.Sleep(20 * time.Second)
		require.Empty(t, causesIn(s.requireUnready("a", "leader")))
		s.start("b")
		s.requireServing("a", "b")
	})
}

// A slow leader serves alone, so its indexes must not take the last ready node away.
func TestSlowLeaderStaysReadyWithItsIndex(t *testing.T) {
	simulateIndexes(t, true, func(t *testing.T, s *indexSite) {
		s.load()
		require.NoError(t, s.servers["a"].Node.TransferLeadership(s.within(time.Minute), "a"))
		require.NoError(t, s.servers["a"].Leases.Node().TransferLeadership(s.within(time.Minute), "b"))
		time.Sleep(2 * time.Second)
		s.keepWriting(func(ctx context.Context) { _ = customersOf(s.dbs["a"]).Put(ctx, "busy", customer{}) })
		s.slowDown(900*time.Millisecond, "b", "c")
		require.Equal(t, [3]int{5, 0, 0}, s.probeAll())
	})
}

// All nodes start the group at once, so its index would take the whole service out of the load balancer.
func TestIndexOfAnAddedGroupCountsOnlyOnThePage(t *testing.T) {
	simulateProbes(t, oneNode, func(t *testing.T, p *probed) {
		db := table.New(table.Config{MaxBytes: 100})
		declareEmail(db)
		_, err := p.servers["a"].StartGroup(raft.Config{Group: "shard", StateMachine: db.StateMachine(), Voters: oneNode})
		require.NoError(t, err)
		p.add("a", admin.Tables("shard", db))
		time.Sleep(10 * time.Second)
		p.expect("a:8080/readyz", http.StatusOK)
		body, _ := p.expect("a:7070/v1/readyz", http.StatusServiceUnavailable)
		require.Contains(t, body, "MaxBytes")
	})
}

// The group begins only when its last voter runs it, so no earlier node can wait for its index.
func TestRolloutCanAddAGroupWithAnIndex(t *testing.T) {
	simulateIndexes(t, false, func(t *testing.T, s *indexSite) {
		s.load()
		var db *table.DB
		for _, name := range abc {
			s.deploy(name)
			db = table.New(table.Config{})
			declareEmail(db)
			_, err := s.servers[name].StartGroup(raft.Config{Group: "shard", StateMachine: db.StateMachine(), Voters: abc})
			require.NoError(t, err)
			time.Sleep(15 * time.Second)

			var status adminapi.Status
			page := newPage(t, admin.Config{}, admin.RaftHost("groups", s.servers[name].Host), admin.Tables("shard", db))
			require.NoError(t, json.Unmarshal(record(page).Body.Bytes(), &status))
			require.True(t, status.Ready.OK, "%s: %v", name, status.Ready.Reasons)
		}
		require.True(t, db.Stats().Indexes[0].Ready)
	})
}
