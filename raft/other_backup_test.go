package raft_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// importData returns the backup of a temporary node that had data before its first start, and has
// then applied some commands.
func (s *simulatedGroup) importData(data string, commands ...string) []byte {
	ctx := s.T().Context()
	name := "import-" + data
	filled := &recorder{commands: []string{data}, indices: []uint64{0}}
	n := must(raft.Start(raft.Config{Transport: s.Join(name), Storage: raft.NewMemoryStorage(), StateMachine: filled, Voters: []string{name}}))
	defer n.Close()
	check(n.Ready(ctx))
	for _, command := range commands {
		must(n.Propose(ctx, []byte(command)))
	}
	var backup bytes.Buffer
	check(n.Backup(ctx, &backup))
	return backup.Bytes()
}

// startFrom starts nodes for the first time, from a backup.
func (s *simulatedGroup) startFrom(backup []byte, names ...string) {
	for _, name := range names {
		s.config.Backup = bytes.NewReader(backup)
		s.start(name)
	}
	s.config.Backup = nil
}

func TestDifferentBackupsFormNoGroup(t *testing.T) {
	for name, start := range map[string]func(s *simulatedGroup, backup []byte){
		"Config.Backup": func(s *simulatedGroup, backup []byte) { s.startFrom(backup, "c") },
		"a restart": func(s *simulatedGroup, backup []byte) {
			s.startFrom(backup, "c")
			s.stop("c")
			s.restart("c")
		},
		"Restore": func(s *simulatedGroup, backup []byte) {
			s.start("c")
			s.loseDisk("c")
			check(raft.Restore(s.disks["c"], raft.Identity{Node: "c"}, raft.Membership{Voters: abc}, bytes.NewReader(backup)))
			s.restart("c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, tenMillisecondRTT, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
				wanted, other := s.importData("one"), s.importData("two")
				s.startFrom(wanted, "a", "b")
				start(s, other)
				s.pass(10 * time.Second)
				for _, name := range abc {
					require.Contains(t, s.nodes[name].Status().NoLeaderReason, "same index but other contents", name)
				}

				s.loseDisk("c")
				s.config.Backup = bytes.NewReader(wanted)
				s.restart("c")
				s.propose("new")
				require.Equal(t, []string{"one", "new"}, s.waitForAll())
			})
		})
	}
}

// The leader has copied the backup from another node, so it has not read the checksum at its start.
func TestLateNodeWithAnotherBackupStaysOutside(t *testing.T) {
	simulate(t, tenMillisecondRTT, raft.Config{Voters: abc, Learners: []string{"d"}}, func(t *testing.T, s *simulatedGroup) {
		wanted, other := s.importData("one"), s.importData("two")
		s.startFrom(wanted, "a", "b")
		s.start("c")
		s.propose("new")
		require.Equal(t, []string{"one", "new"}, s.waitForAll())
		ctx, cancel := timeout(s, 20*time.Second)
		defer cancel()
		require.NoError(t, s.leader().TransferLeadership(ctx, "c"))

		s.startFrom(other, "d")
		require.ErrorContains(t, s.nodes["d"].Barrier(ctx), "started from a backup that they do not continue")
		require.Equal(t, []string{"two"}, s.states["d"].applied())
	})
}

func TestNewestOfSeveralBackupsWins(t *testing.T) {
	simulate(t, tenMillisecondRTT, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		older, newer := s.importData("one"), s.importData("two", "more")
		s.startFrom(older, "a", "b")
		s.startFrom(newer, "c")
		s.propose("new")
		require.Equal(t, []string{"two", "more", "new"}, s.waitForAll())
	})
}

func TestBackupBeforeTheFirstElectionKeepsTheChecksum(t *testing.T) {
	simulate(t, tenMillisecondRTT, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		backup := s.importData("one")
		s.startFrom(backup, "a")
		s.states["a"].indices[0]++ // like a map, the state has no fixed encoding
		require.NoError(t, s.nodes["a"].Backup(t.Context(), io.Discard))
		s.stop("a")
		s.restart("a")
		s.startFrom(backup, "b", "c")
		s.propose("new")
		require.Equal(t, []string{"one", "new"}, s.waitForAll())
	})
}
