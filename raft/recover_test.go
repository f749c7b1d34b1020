package raft_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// recoverNode calls Recover for a stopped node.
func (s *simulatedGroup) recoverNode(name string, voters ...string) (last uint64) {
	s.T().Helper()
	last, err := raft.Recover(s.disks[name], raft.Membership{Voters: voters})
	require.NoError(s.T(), err)
	return last
}

// The new group has everything that the last node had, with or without a snapshot.
func TestRecoverFromOneNode(t *testing.T) {
	for _, snapshotEntries := range []int{7, 1000} {
		for _, voters := range [][]string{{"a"}, {"a", "d"}, {"a", "b", "d"}, abcde} {
			t.Run(fmt.Sprint(snapshotEntries, voters), func(t *testing.T) {
				simulate(t, noFaults, raft.Config{Voters: abc, SnapshotEntries: snapshotEntries, KeepEntries: 1}, func(t *testing.T, s *simulatedGroup) {
					s.start(abc...)
					s.proposeMany(0, 30, 10)
					want, last := s.waitForAll(), s.nodes["a"].Status().Last
					s.loseDisk("b")
					s.loseDisk("c")
					s.stop("a")
					require.Equal(t, last, s.recoverNode("a", "a", "misspelled"))
					require.Equal(t, last, s.recoverNode("a", voters...), "the second call replaces the first")
					s.restart("a")
					s.stop("a") // before it has a leader
					s.restart("a")
					s.config.Voters = nil
					for _, name := range voters[1:] {
						if s.disks[name] != nil {
							s.restart(name)
						} else {
							s.start(name)
						}
					}
					s.propose("new")
					require.Equal(t, append(want, "new"), s.waitForAll())
					s.stop("a")
					if len(voters) >= 3 {
						s.propose("without a")
					}
					s.restart("a")
					require.Equal(t, want, s.waitForAll()[:len(want)])
					require.Equal(t, voters, s.nodes["a"].Status().Membership.Voters)
				})
			})
		}
	}
}

// Node a was disconnected and is recovered, although b and c still work. The groups stay
// apart, and the new one repeats no index of the old one.
func TestRecoveredGroupRefusesTheOldOne(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		ctx, cancel := timeout(s, time.Hour)
		defer cancel()
		kept, err := s.nodes["b"].NewSession(ctx)
		require.NoError(t, err)
		_, err = kept.Propose(ctx, []byte("x"))
		require.NoError(t, err)
		s.waitForAll()
		s.stop("a")
		lost, err := s.nodes["b"].NewSession(ctx)
		require.NoError(t, err)
		s.propose("lost")
		for _, to := range []string{"b", "c", "b", "c"} { // for a higher term
			require.NoError(t, s.nodes["b"].TransferLeadership(ctx, to))
		}
		client, err := raft.Connect(s.Join("client"), abc...)
		require.NoError(t, err)
		_, err = client.Propose(ctx, []byte("lost too"))
		require.NoError(t, err)

		s.recoverNode("a", "a")
		s.restart("a")
		a := s.nodes["a"]
		next, err := a.NewSession(ctx)
		require.NoError(t, err)
		require.Greater(t, next.ID(), s.nodes["b"].Status().Last)
		_, err = a.ProposeOnce(ctx, raft.CommandID{Session: kept.ID(), Seq: 1, Lowest: 1}, []byte("x"))
		require.NoError(t, err)
		_, err = a.ProposeOnce(ctx, raft.CommandID{Session: lost.ID(), Seq: 1, Lowest: 1}, []byte("y"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		require.ErrorContains(t, a.Reconfigure(ctx, raft.Membership{Voters: abc}), "belongs to another group")
		require.Equal(t, []string{"x", "lost", "lost too"}, s.states["b"].applied())

		s.stop("b")
		s.stop("c")
		_, err = client.Propose(ctx, []byte("new"))
		require.NoError(t, err, "the client finds a leader with a lower term")
		require.Equal(t, []string{"x", "new"}, s.waitForAll())
	})
}

// A node cannot know whether its last entries were committed, so Recover keeps them.
func TestRecoverKeepsUncommittedEntries(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		leader := s.leader()
		for _, name := range s.others(leader) {
			s.stop(name)
		}
		ctx, cancel := timeout(s, time.Second)
		defer cancel()
		_, err := leader.Propose(ctx, []byte("x"))
		require.ErrorIs(t, err, raft.ErrUncertain)
		name := leader.Status().Node
		s.stop(name)
		s.recoverNode(name, name)
		s.restart(name)
		require.Equal(t, []string{"x"}, s.waitForAll())
	})
}

func TestRecoverIfTheThirdVoterNeverStarts(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start("a", "b")
		s.pass(5 * time.Second)
		require.Contains(t, s.nodes["a"].Status().NoLeaderReason, "needs 3 of 3 voters")
		s.stop("a")
		require.Zero(t, s.recoverNode("a", "a", "b"))
		s.restart("a")
		s.propose("x")
		require.Equal(t, []string{"x"}, s.waitForAll())
	})
}

// Recover and the next start can be repeated after an error.
func TestRecoverErrors(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
		alone := raft.Membership{Voters: []string{"a"}}
		_, err := raft.Recover(raft.NewMemoryStorage(), alone)
		require.ErrorIs(t, err, raft.ErrInvalid)
		s.start("a")
		s.propose("x")
		s.stop("a")
		disk := s.disks["a"]
		for _, m := range []raft.Membership{{}, {Voters: []string{"b"}, Learners: []string{"a"}}} {
			_, err = raft.Recover(disk, m)
			require.ErrorIs(t, err, raft.ErrMembership)
		}
		disk.failWith(errFull)
		_, err = raft.Recover(disk, alone)
		require.ErrorIs(t, err, errFull)
		disk.failWith(nil)
		s.recoverNode("a", "a")

		config := raft.Config{Transport: renamed{s.Join("other"), "a"}, Storage: disk, StateMachine: &noSnapshot{}}
		_, err = raft.Start(config)
		require.ErrorIs(t, err, errNoState)
		config.StateMachine = &recorder{err: errFull}
		_, err = raft.Start(config)
		require.ErrorIs(t, err, errFull)

		disk.failWith(errFull) // the snapshot is saved, but the old log is not removed
		s.restart("a")
		s.stop("a")
		s.recoverNode("a", "a")
		s.restart("a")
		require.Equal(t, []string{"x"}, s.waitForAll())
	})
}

// All voters answer, but two of three have lost their disks. Every node says what to do.
func TestLostMajorityIsReported(t *testing.T) {
	var logged bytes.Buffer
	simulate(t, noFaults, raft.Config{Voters: abc, Logger: logTo(&logged)}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.propose("x")
		s.waitForAll()
		s.loseDisk("b")
		s.loseDisk("c")
		s.pass(5 * time.Second)
		s.restart("b")
		s.restart("c")
		for _, name := range abc {
			ctx, cancel := timeout(s, 10*time.Second)
			_, err := s.nodes[name].Propose(ctx, []byte("y"))
			cancel()
			require.ErrorIs(t, err, raft.ErrDropped)
			require.ErrorContains(t, err, `is lost for good, follow "Recover from a lost majority"`)
		}
		require.Equal(t, []string{"b", "c"}, s.nodes["a"].Status().Missing)
	})
	require.Contains(t, logged.String(), "voters have new disks, which do not count yet: b, c")
}
