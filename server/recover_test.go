package server_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

// recoverGroup does what parley wal recover does.
func (s *site) recoverGroup(name, group string) {
	log, err := wal.Open(filepath.Join("/data", group), wal.Config{Machine: s.machines[name]})
	require.NoError(s.T(), err)
	_, err = raft.Recover(log, raft.Membership{Voters: []string{name}})
	require.NoError(s.T(), err)
	require.NoError(s.T(), log.Close())
}

// emptyGroups removes the files of groups from a node that does not run.
func (s *site) emptyGroups(name string, groups ...string) {
	disk := machine.Of(s.machines[name]).Disk
	for _, group := range groups {
		dir := filepath.Join("/data", group)
		files, err := disk.List(dir)
		require.NoError(s.T(), err)
		for _, file := range files {
			require.NoError(s.T(), disk.Remove(filepath.Join(dir, file)))
		}
	}
}

// The test follows "Recover from a lost majority". Only c has a copy of the added group.
func TestAddedGroupIsRecoveredOnItsOwnNode(t *testing.T) {
	simulate(t, 1, abc[:1], abcde[1:], func(t *testing.T, s *site) {
		owners := abcde[2:]
		for _, name := range owners[1:] {
			s.startShard(name, owners...)
		}
		require.Equal(t, "1", s.count(s.startShard("c", owners...), time.Minute))
		for _, name := range abcde {
			s.crash(name)
		}
		for _, name := range []string{"b", "d", "e"} {
			s.Wipe(name)
		}
		for _, name := range []string{"a", "c"} {
			s.machines[name] = s.Restart(name, nil)
		}

		s.recoverGroup("a", "state")
		s.recoverGroup("a", "lease")
		s.recoverGroup("c", "shard")
		s.emptyGroups("c", "state", "lease")
		s.voters = nil
		for _, name := range abcde {
			s.start(name)
		}
		s.requireReady("a")
		shards := map[string]*raft.Node{}
		for _, name := range owners {
			shards[name] = s.startShard(name, owners...)
		}
		for _, name := range abcde[1:] {
			for group := range s.servers["a"].Host.Nodes() {
				require.NoError(t, group.AddVoter(s.within(time.Minute), name))
			}
		}
		for _, name := range owners[1:] {
			require.NoError(t, shards["c"].AddVoter(s.within(time.Minute), name))
		}
		s.requireReady(abcde...)
		require.Equal(t, "2", s.count(shards["e"], time.Minute))
	})
}
