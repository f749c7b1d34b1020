package main

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// All nodes of these tests have -voters at each start. With seven, "state" outlasts the three owners of a shard.
var seven = []string{"a", "b", "c", "d", "e", "f", "g"}

func inSite(t *testing.T, names []string, test func(*testing.T, *site)) {
	sim.Run(t, sim.Config{Trace: 1}, func(w *sim.World) {
		s := &site{World: w, nodes: map[string]*node{}}
		w.SetDNS("nodes", names...)
		defer func() {
			for _, n := range s.nodes {
				_ = n.server.Close() // fails after a crash
			}
		}()
		test(w.T(), s)
	})
}

func (s *site) startEach(voters []string, names ...string) {
	for _, name := range names {
		s.start(s.Join(name), voters...)
	}
}

func (s *site) crash(names ...string) {
	for _, name := range names {
		s.Crash(name)
		_ = s.nodes[name].server.Close() // fails, because the disk is gone
	}
}

func (s *site) loseDisks(names ...string) {
	s.crash(names...)
	for _, name := range names {
		s.Wipe(name)
	}
}

func (s *site) awaitAll(names []string) {
	for _, name := range names {
		s.waitUntilReady(name)
	}
}

func (s *site) expect(status int, answer, name, method, key, value string) {
	s.T().Helper()
	gotStatus, gotAnswer := s.send(name, method, key, value)
	require.Equal(s.T(), status, gotStatus, gotAnswer)
	require.Contains(s.T(), gotAnswer, answer)
}

// requireTeaIsNotReplaced lets the owners of "tea" return without their disks.
func (s *site) requireTeaIsNotReplaced() {
	shard := shardOf("tea")
	owners := s.nodes["a"].layout.Load().owners[shard]
	s.loseDisks(owners...)
	s.startEach(seven, owners...)
	time.Sleep(30 * time.Second)
	for _, name := range owners {
		require.ErrorContains(s.T(), s.nodes[name].checkPlaced(s.T().Context()), "no running node has data of shard-")
		require.Empty(s.T(), s.nodes[name].layout.Load().shards[shard].raft.Status().Membership.Voters)
	}
	s.expect(http.StatusServiceUnavailable, "", owners[0], http.MethodGet, "tea", "")
}

func TestShardWithoutItsDisksDoesNotBeginAgain(t *testing.T) {
	inSite(t, seven, func(_ *testing.T, s *site) {
		s.startEach(seven, seven...)
		s.initCluster()
		s.awaitAll(seven)
		s.expect(http.StatusOK, "", "a", http.MethodPut, "tea", "green")
		s.requireTeaIsNotReplaced()
	})
}

func TestNodesWithoutAnyDiskWaitForAnOperator(t *testing.T) {
	names := seven[:3]
	inSite(t, names, func(t *testing.T, s *site) {
		s.startEach(names, names...)
		s.initCluster()
		s.awaitAll(names)
		s.loseDisks(names...)
		s.startEach(names, names...)
		time.Sleep(time.Minute)
		for _, n := range s.nodes {
			require.Nil(t, n.layout.Load())
			require.Contains(t, n.server.Node.Status().NoLeaderReason, "parley init")
		}
	})
}

func TestFirstStartWaitsForAllNodesAndOutlastsACrash(t *testing.T) {
	names, early := seven[:5], seven[:4]
	inSite(t, names, func(t *testing.T, s *site) {
		s.startEach(names, early...)
		s.initCluster()
		time.Sleep(20 * time.Second)
		for _, n := range s.nodes {
			require.Nil(t, n.layout.Load(), "the API is open")
			require.ErrorContains(t, n.checkPlaced(t.Context()), `all of ["a" "b" "c" "d" "e"] must run`)
		}
		s.crash(early...)
		s.startEach(names, names...)
		s.awaitAll(names)
		s.expect(http.StatusOK, "", "e", http.MethodPut, "tea", "green")
	})
}

// The node has applied the first list, but cannot learn whether that is still the newest.
func TestOldListWithTheMarkBeginsNoShard(t *testing.T) {
	names := seven[:3]
	inSite(t, names, func(t *testing.T, s *site) {
		s.startEach(names, names...)
		s.initCluster()
		s.awaitAll(names)
		s.Partition([]string{"a"}, names[1:])
		first := put{Key: nodesKey, Value: newMark + "a,b,c"}
		require.NoError(t, s.nodes["a"].state.Apply([]raft.Command{{Data: first.encode()}}))
		require.Empty(t, s.nodes["a"].readNodes(t.Context()))
	})
}

// writeAsV019 leaves the data that v0.19.0 did: a list that never had the mark, and shards that began from -voters.
func (s *site) writeAsV019() {
	t := s.T()
	owners, err := place(seven)
	require.NoError(t, err)
	var tea *raft.Node
	for _, name := range seven {
		config := configOf(s.Join(name), seven)
		config.Raft.StateMachine = newStore()
		old, err := server.Start(config)
		require.NoError(t, err)
		s.nodes[name] = &node{server: old}
		for i := range owners {
			if !slices.Contains(owners[i], name) {
				continue
			}
			group, err := old.StartGroup(raft.Config{Group: groupName(i), StateMachine: newStore(), Voters: owners[i]})
			require.NoError(t, err)
			if i == shardOf("tea") {
				tea = group
			}
		}
	}
	s.initCluster()
	_, err = s.nodes["a"].server.Propose(t.Context(), []byte(`{"key":"nodes","value":"a,b,c,d,e,f,g","if":""}`))
	require.NoError(t, err)
	time.Sleep(10 * time.Second)
	_, err = tea.Propose(t.Context(), []byte(`{"key":"tea","value":"green"}`))
	require.NoError(t, err)
	s.crash(seven...)
}

func TestNodesStartWithTheDataOfV019(t *testing.T) {
	inSite(t, seven, func(_ *testing.T, s *site) {
		s.writeAsV019()
		s.startEach(seven, seven...)
		s.awaitAll(seven)
		s.expect(http.StatusOK, "green", "g", http.MethodGet, "tea", "")
		s.requireTeaIsNotReplaced()
	})
}
