package raft_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

// These tests are about voters that start for the first time, and about voters that have
// lost their disks. Package core explains the rules.

var abcde = []string{"a", "b", "c", "d", "e"}

// loseDisk crashes a node and replaces its storage by an empty one.
func (s *simulatedGroup) loseDisk(name string) {
	s.crash(name)
	s.disks[name].MemoryStorage = raft.NewMemoryStorage()
	delete(s.nodes, name)
}

// stop crashes a node.
func (s *simulatedGroup) stop(name string) {
	s.crash(name)
	delete(s.nodes, name)
}

// propose proposes a command on any node.
func (s *simulatedGroup) propose(command string) {
	s.T().Helper()
	ctx, cancel := timeout(s, time.Minute)
	defer cancel()
	_, err := s.leader().Propose(ctx, []byte(command))
	require.NoError(s.T(), err)
}

// Four of five voters elect a leader, whichever of them start for the first time.
func TestFourOfFiveVotersWork(t *testing.T) {
	for first := 3; first <= 5; first++ { // the number of nodes that start at first
		simulate(t, noFaults, raft.Config{Voters: abcde}, func(t *testing.T, s *simulatedGroup) {
			s.start(abcde[:first]...)
			s.pass(5 * time.Second)
			stopped := "a"
			if first > 3 {
				s.propose("x")
				stopped = s.leader().Status().Node
			}
			s.stop(stopped)
			s.start(abcde[first:]...)
			s.propose("y")
			commands := s.waitForAll()
			require.Equal(t, "y", commands[len(commands)-1])
		})
	}
}

// Two of three voters cannot know whether the third one has never started or is
// disconnected, so they must not start a group. The node says which voter is missing.
func TestNewGroupOfThreeWaitsForTheThirdVoter(t *testing.T) {
	var logged bytes.Buffer
	simulate(t, noFaults, raft.Config{Voters: abc, Logger: logTo(&logged)}, func(t *testing.T, s *simulatedGroup) {
		s.start("a", "b")
		ctx, cancel := timeout(s, 10*time.Second)
		defer cancel()
		_, err := s.nodes["a"].Propose(ctx, []byte("x"))
		require.ErrorIs(t, err, raft.ErrDropped)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "voters do not answer: c")
		status := s.nodes["a"].Status()
		require.Equal(t, []string{"c"}, status.Missing)
		require.Zero(t, status.Last)
		s.Wait()
		require.Contains(t, logged.String(), "missing=c")

		s.start("c")
		s.propose("y")
		require.Equal(t, []string{"y"}, s.waitForAll())
		require.Empty(t, s.nodes["a"].Status().Missing)
	})
}

// A voter loses its disk, and returns with its name and configuration. It gets the log
// again, and then counts like before.
func TestVoterReturnsWithAnEmptyDisk(t *testing.T) {
	for _, lost := range []string{"the leader", "a follower"} {
		t.Run(lost, func(t *testing.T) {
			simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
				s.start(abc...)
				for round := range 3 { // every node loses its disk once, if it becomes the leader
					s.propose(fmt.Sprint(round))
					leader := s.leader()
					name := leader.Status().Node
					if lost == "a follower" {
						name = s.others(leader)[0]
					}
					s.pass(time.Second)
					s.loseDisk(name)
					s.propose("without " + name)
					s.restart(name)
					s.waitForAll()
					s.pass(time.Second)

					stopped := s.leader().Status().Node // the others include the new disk
					s.stop(stopped)
					s.propose("without " + stopped)
					s.restart(stopped)
					require.Len(t, s.waitForAll(), 3*(round+1))
					s.pass(time.Second)
				}
			})
		})
	}
}

// The leader of a group of five loses its disk before the fifth voter has started.
func TestLeaderLosesItsDiskBeforeAllHaveStarted(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abcde}, func(t *testing.T, s *simulatedGroup) {
		s.start(abcde[:4]...)
		s.propose("x")
		s.pass(time.Second)
		leader := s.leader().Status().Node
		s.loseDisk(leader)
		s.restart(leader)
		s.start("e")
		s.propose("y")
		require.Equal(t, []string{"x", "y"}, s.waitForAll())
	})
}

// A renamed transport is that of another node.
type renamed struct {
	transport.Transport
	name string
}

func (r renamed) Local() string { return r.name }

// A node does not start with the storage of another node or another group.
func TestStorageOfAnotherNodeIsRefused(t *testing.T) {
	simulate(t, noFaults, raft.Config{}, func(t *testing.T, s *simulatedGroup) {
		transport, storage := s.Join("a"), raft.NewMemoryStorage()
		start := func(node, group string) error {
			n, err := raft.Start(raft.Config{
				Group: group, Voters: []string{node}, Transport: renamed{transport, node}, Storage: storage, StateMachine: &recorder{},
			})
			if err == nil {
				require.NoError(t, n.Close())
			}
			return err
		}
		require.NoError(t, start("a", "orders"))
		require.NoError(t, start("a", "orders"))
		for _, other := range [][2]string{{"b", "orders"}, {"a", "users"}} {
			err := start(other[0], other[1])
			require.ErrorIs(t, err, raft.ErrInvalid)
			require.ErrorContains(t, err, `the data of node "a" of group "orders"`)
			require.ErrorContains(t, err, fmt.Sprintf("this is node %q of group %q", other[0], other[1]))
		}
	})
}

// Node d was started as a group of its own, with the same kind of log. It is not added to
// another group.
func TestNodeOfAnotherGroupIsNotAdded(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.propose("of the group")
		s.config.Voters = []string{"d"}
		s.start("d")
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		_, err := s.nodes["d"].Propose(ctx, []byte("of d"))
		require.NoError(t, err)
		err = s.nodes["a"].Reconfigure(ctx, raft.Membership{Voters: append(slices.Clone(abc), "d")})
		require.ErrorIs(t, err, raft.ErrMembership)
		require.ErrorContains(t, err, `node "d" belongs to another group`)

		require.NoError(t, s.nodes["a"].Reconfigure(ctx, raft.Membership{Voters: abc, Learners: []string{"d"}}))
		_, err = s.nodes["a"].Propose(ctx, []byte("later"))
		require.NoError(t, err)
		s.pass(5 * time.Second)
		require.Equal(t, []string{"of d"}, s.states["d"].applied())
		leader := s.nodes[s.nodes["a"].Status().Leader]
		require.Equal(t, raft.OtherGroup, leader.Status().Peers[2].State)
	})
}

func TestAddVoterShowsAnotherGroupInTheStatusOfBothNodes(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.propose("of the group")
		s.config.Voters = []string{"d"}
		s.start("d")
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		require.NoError(t, s.nodes["d"].Ready(ctx))
		for _, name := range abc {
			require.ErrorIs(t, s.nodes[name].AddVoter(ctx, "d"), raft.ErrMembership)
			s.pass(raft.DefaultElection)
			require.Equal(t, []string{"d"}, s.nodes[name].Status().OtherGroupNodes)
			require.Equal(t, []string{name}, s.nodes["d"].Status().OtherGroupNodes)

			s.pass(4 * raft.DefaultElection)
			require.Empty(t, s.nodes[name].Status().OtherGroupNodes)
			require.Empty(t, s.nodes["d"].Status().OtherGroupNodes)
		}
	})
}

// The name of the node is not among the voters, because one of the names is misspelled.
func TestFirstStartNeedsTheNameOfTheNode(t *testing.T) {
	simulate(t, noFaults, raft.Config{}, func(t *testing.T, s *simulatedGroup) {
		storage := raft.NewMemoryStorage()
		config := raft.Config{Transport: s.Join("node-1"), Storage: storage, StateMachine: &recorder{}, Voters: []string{"node1"}}
		_, err := raft.Start(config)
		require.ErrorIs(t, err, raft.ErrInvalid)
		require.ErrorContains(t, err, `Config.Voters is ["node1"]: must contain the name of the node, "node-1"`)
		config.Voters = []string{"node-1"}
		n, err := raft.Start(config)
		require.NoError(t, err)
		require.NoError(t, n.Close())
	})
}

// A node without Voters and without data waits until it is added, and says so.
func TestNodeWithoutAGroupWaits(t *testing.T) {
	var logged bytes.Buffer
	simulate(t, noFaults, raft.Config{Logger: logTo(&logged)}, func(t *testing.T, s *simulatedGroup) {
		s.start("d")
		s.pass(time.Second)
		s.Wait()
		require.Contains(t, logged.String(), "not a member of any group yet, waiting for Reconfigure")
		ctx, cancel := timeout(s, 10*time.Second)
		defer cancel()
		_, err := s.nodes["d"].Propose(ctx, []byte("x"))
		require.ErrorIs(t, err, raft.ErrDropped)
		require.ErrorContains(t, err, "node d is not a member of any group yet, waiting for Reconfigure")
	})
}

// New nodes with different Voters elect no leader, and each one names its own Voters.
func TestNodeWithOtherVotersIsRefused(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start("a", "b")
		s.config.Voters = []string{"b", "c"}
		s.start("c")
		ctx, cancel := timeout(s, 10*time.Second)
		defer cancel()
		_, err := s.nodes["a"].Propose(ctx, []byte("x"))
		require.ErrorContains(t, err, `voters belong to another group than ["a" "b" "c"]: c`)
		require.Contains(t, s.nodes["c"].Status().NoLeaderReason, `voters belong to another group than ["b" "c"]: b`)
		s.stop("c")
		s.config.Voters = []string{"c", "b", "a"}
		s.restart("c")
		s.propose("y")
		require.Equal(t, []string{"y"}, s.waitForAll())
	})
}

// As soon as Ready returns on a node with a new disk, the next disk may be lost.
func TestReadyWaitsUntilTheDiskCounts(t *testing.T) {
	for seed := range uint64(10) {
		network := noFaults
		network.Seed = seed + 1
		simulate(t, network, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
			s.delay = 200 * time.Millisecond
			s.start(abc...)
			s.propose("x")
			s.pass(time.Second)
			ctx, cancel := timeout(s, time.Minute)
			defer cancel()
			leader := s.leader()
			for _, name := range []string{s.others(leader)[0], leader.Status().Node} {
				s.loseDisk(name)
				s.restart(name)
				require.NoError(t, s.nodes[name].Ready(ctx))
			}
			require.Equal(t, []string{"x"}, s.waitForAll())
		})
	}
}
