package raft_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// All nodes are started once with empty directories, and form a second group whose terms and
// indexes are higher. Then they get their real directories back, one after the other.
func TestStartWithEmptyDirectoriesDeletesNothing(t *testing.T) {
	for name, write := range map[string]func(s *simulatedGroup){
		"a running group": func(s *simulatedGroup) {
			s.propose("real")
			s.pass(time.Second)
		},
		"a group that stops with its first command": func(s *simulatedGroup) {
			for change := range s.nodes["a"].Leaders(s.T().Context()) {
				if change.Leader != "" {
					must(s.nodes[change.Leader].Propose(s.T().Context(), []byte("real")))
					return
				}
			}
		},
		"logs without a registry": func(s *simulatedGroup) {
			membership := must(raft.Membership{Voters: abc}.AppendBinary(nil))
			for _, disk := range s.disks {
				check(disk.MemoryStorage.Save(raft.Batch{Hard: raft.HardState{Term: 1, Commit: 2}, Entries: []raft.Entry{
					{Index: 1, Term: 1, Kind: raft.EntryMembership, Data: membership}, {Index: 2, Term: 1, Data: []byte("real")},
				}}))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
				network := sim.Config{Seed: seed, Faults: tenMillisecondRTT.Faults}
				simulate(t, network, raft.Config{Voters: abc, SnapshotEntries: 5, KeepEntries: 1}, func(t *testing.T, s *simulatedGroup) {
					s.start(abc...)
					write(s)
					saved := map[string]*raft.MemoryStorage{}
					for _, name := range abc {
						saved[name] = s.disks[name].Clone()
						s.loseDisk(name)
					}
					for _, name := range abc {
						s.restart(name)
					}
					for i := range 12 {
						s.propose(fmt.Sprint(i))
						require.NoError(t, s.leader().TransferLeadership(t.Context(), abc[i%3]))
					}
					for _, name := range abc {
						s.stop(name)
						s.disks[name].MemoryStorage = saved[name]
						s.restart(name)
						s.pass(5 * time.Second)
					}
					require.Equal(t, []string{"real"}, s.waitForAll())
				})
			})
		})
	}
}
