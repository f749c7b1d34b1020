package raft_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// These tests follow the procedures of docs/raft-operations.md whose result depends on timing.

func (s *simulatedGroup) mustCommit(name, command string) {
	ctx, cancel := timeout(s, time.Minute)
	defer cancel()
	_, err := s.nodes[name].Propose(ctx, []byte(command))
	require.NoError(s.T(), err)
}

// startLedByA starts the voters, makes a the leader, and commits the command "first".
func (s *simulatedGroup) startLedByA() {
	s.start(s.config.Voters...)
	s.mustCommit("a", "first")
	s.pass(time.Second)
	require.NoError(s.T(), s.nodes["a"].TransferLeadership(s.T().Context(), "a"))
	s.pass(time.Second)
}

// swapDisks restarts nodes together, and returns the disks that they had. A node that is not in
// disks gets an empty one.
func (s *simulatedGroup) swapDisks(disks map[string]*slowStorage, names ...string) map[string]*slowStorage {
	old := map[string]*slowStorage{}
	for _, name := range names {
		s.crash(name)
		old[name] = s.disks[name]
	}
	s.pass(5 * time.Second)
	for _, name := range names {
		s.disks[name] = disks[name]
		if disks[name] == nil {
			s.disks[name] = &slowStorage{MemoryStorage: raft.NewMemoryStorage()}
		}
		s.restart(name)
	}
	return old
}

func (s *simulatedGroup) electsALeader() bool {
	s.pass(20 * raft.DefaultElection)
	for _, n := range s.nodes {
		if n.Status().Role == raft.Leader {
			return true
		}
	}
	return false
}

func TestOldDirectoriesReplaceASecondGroup(t *testing.T) {
	for name, row := range map[string]struct{ voters, affected []string }{
		"the only voter": {abc[:1], abc[:1]},
		"three of three": {abc, abc},
		"four of five":   {[]string{"a", "b", "c", "d", "e"}, []string{"a", "b", "c", "d"}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, noFaults, raft.Config{Voters: row.voters}, func(t *testing.T, s *simulatedGroup) {
				s.startLedByA()
				down := row.voters[len(row.affected):]
				for _, name := range down {
					s.crash(name)
				}
				old := s.swapDisks(nil, row.affected...)
				s.mustCommit("a", "in the second group")
				require.NotContains(t, s.states["a"].applied(), "first")

				s.swapDisks(old, row.affected...)
				for _, name := range down {
					s.restart(name)
				}
				s.mustCommit("a", "last")
				require.Equal(t, []string{"first", "last"}, s.waitForAll())
			})
		})
	}
}

// Voters is set here too, so only the data tells this case from a second group.
func TestRollingRestartMovesTheDataToWrongDirectories(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.startLedByA()
		for _, name := range abc {
			s.swapDisks(nil, name)
			require.NoError(t, s.nodes[name].Ready(t.Context()))
			s.mustCommit(name, name)
		}
		require.Equal(t, []string{"first", "a", "b", "c"}, s.waitForAll())
	})
}

func TestOrderInWhichOldDirectoriesReturn(t *testing.T) {
	for name, row := range map[string]struct{ order, want []string }{
		"newest first keeps all":          {[]string{"b", "a", "c", "d"}, []string{"first", "payment"}},
		"older ones first lose a command": {[]string{"c", "d", "a", "b"}, []string{"first"}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, noFaults, raft.Config{Voters: []string{"a", "b", "c", "d"}}, func(t *testing.T, s *simulatedGroup) {
				s.startLedByA()
				s.config.Voters = nil
				require.NoError(t, s.nodes["d"].Close())
				old := s.swapDisks(nil, "c")
				s.pass(10 * time.Second)
				s.mustCommit("a", "payment")
				maps.Copy(old, s.swapDisks(nil, "a", "b", "d"))

				for _, name := range row.order {
					if s.electsALeader() {
						break
					}
					s.swapDisks(old, name)
				}
				require.Equal(t, row.want, s.waitForAll())
			})
		})
	}
}

// readsStaleWhenCutOff makes a node the leader and cuts it off. It reports whether a read there
// misses a write of the others.
func (s *simulatedGroup) readsStaleWhenCutOff(name string) bool {
	n := s.nodes[name]
	require.NoError(s.T(), n.TransferLeadership(s.T().Context(), name))
	s.pass(time.Second)
	others := s.others(n)
	s.Partition([]string{name}, others)
	defer s.waitForAll()
	s.newLeader(others[0], n)
	command := s.Elapsed().String()
	s.mustCommit(others[0], command)
	ctx, cancel := timeout(s, time.Second)
	defer cancel()
	return n.Barrier(ctx) == nil && !slices.Contains(s.states[name].applied(), command)
}

func TestChangeOfTheElectionTimeoutWithLeaseReads(t *testing.T) {
	const short, long = time.Second, 5 * time.Second
	type rollout struct {
		election   time.Duration
		leaseReads bool
	}
	for name, row := range map[string]struct {
		from      time.Duration
		rollouts  []rollout
		wantStale bool
	}{
		"raised in three steps":  {short, []rollout{{short, false}, {long, false}, {long, true}}, false},
		"lowered in three steps": {long, []rollout{{long, false}, {short, false}, {short, true}}, false},
		"raised at once":         {short, []rollout{{long, true}}, true},
		"lowered at once":        {long, []rollout{{short, true}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, noFaults, raft.Config{Voters: abc, Election: row.from, LeaseReads: true}, func(t *testing.T, s *simulatedGroup) {
				s.startLedByA()
				stale := false
				for _, next := range row.rollouts {
					s.config.Election, s.config.LeaseReads = next.election, next.leaseReads
					for _, name := range abc {
						s.crash(name)
						s.pass(next.election)
						s.restart(name)
						s.waitForAll()
						stale = stale || s.readsStaleWhenCutOff("a") || s.readsStaleWhenCutOff("c")
					}
				}
				require.Equal(t, row.wantStale, stale)
			})
		})
	}
}
