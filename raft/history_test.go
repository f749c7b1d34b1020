package raft_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// These tests are about states that do not come from the log of the group.

// A disk is replaced while Config.Backup names a backup of the running group.
func TestBarrierFailsOnANodeThatAloneStartsFromABackup(t *testing.T) {
	simulate(t, tenMillisecondRTT, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.propose("old")
		var backup bytes.Buffer
		require.NoError(t, s.leader().Backup(t.Context(), &backup))
		s.propose("new")
		s.waitForAll()
		name := s.others(s.leader())[0]

		s.loseDisk(name)
		s.config.Backup = &backup
		s.restart(name)
		ctx, cancel := timeout(s, 10*time.Second)
		defer cancel()
		require.ErrorContains(t, s.nodes[name].Barrier(ctx), "start this node with an empty storage and without the backup")
		for _, p := range s.leader().Status().Peers {
			require.Equal(t, p.Node == name, p.State == raft.OtherGroup, p.Node)
		}
		change, cancel := timeout(s, 10*time.Second)
		defer cancel()
		withLearner := raft.Membership{Voters: abc, Learners: []string{"d"}}
		require.NoError(t, s.leader().Reconfigure(change, withLearner), "the node must not block a change, like one that is down")
		require.NoError(t, s.leader().Remove(change, "d"))

		s.loseDisk(name)
		s.config.Backup = nil
		s.restart(name)
		require.Equal(t, []string{"old", "new"}, s.waitForAll())
	})
}

// Without a leader, the high indexes of the backup make that node look like the best candidate.
func TestNodeFromABackupGetsNoVoteOfTheRunningGroup(t *testing.T) {
	simulate(t, tenMillisecondRTT, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.propose("old")
		var backup bytes.Buffer
		require.NoError(t, s.leader().Backup(t.Context(), &backup))
		s.propose("new")
		s.waitForAll()
		leader, followers := s.leader().Status().Node, s.others(s.leader())

		s.loseDisk(followers[0])
		s.config.Backup = &backup
		s.restart(followers[0])
		s.loseDisk(leader)
		s.config.Backup = nil
		s.restart(leader)
		for _, name := range abc {
			ctx, cancel := timeout(s, 10*time.Second)
			require.Error(t, s.nodes[name].Barrier(ctx), name)
			cancel()
		}
	})
}

func TestSnapshotBringsEarlierDataToANewNode(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restart ", restarts), func(t *testing.T) {
			sim.Run(t, noFaults, func(w *sim.World) {
				t, ctx := w.T(), w.T().Context()
				filled := &recorder{commands: []string{"earlier"}, indices: []uint64{0}}
				config := raft.Config{Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: filled, Voters: abc[:1]}
				a := must(raft.Start(config))
				must(a.Propose(ctx, []byte("later")))
				require.NoError(t, a.Snapshot(ctx))
				if restarts {
					require.NoError(t, a.Close())
					config.StateMachine = &recorder{}
					a = must(raft.Start(config))
				}
				defer a.Close()

				copied := &recorder{}
				b := must(raft.Start(raft.Config{Transport: w.Join("b"), Storage: raft.NewMemoryStorage(), StateMachine: copied}))
				defer b.Close()
				require.NoError(t, a.AddVoter(ctx, "b"))
				require.NoError(t, b.Barrier(ctx))
				require.Equal(t, []string{"earlier", "later"}, copied.applied())
			})
		})
	}
}
