package server_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

// Jobs change the leases and the state. b restores its groups from snapshots, and c replays its logs.
func TestReplicasOfAllGroupsAgree(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		simulate(t, seed, abc, nil, func(t *testing.T, s *site) {
			s.growShard("b", "c")
			var jobs atomic.Int64
			for _, name := range abc {
				s.runJob(name, &jobs)
			}
			time.Sleep(3 * time.Second)
			for group := range s.servers["b"].Host.Nodes() {
				require.NoError(t, group.Snapshot(s.within(time.Minute)))
			}
			for _, name := range []string{"b", "c"} {
				s.crash(name)
				s.start(name)
				s.startShard(name)
				s.requireReady(name)
				s.runJob(name, &jobs)
			}
			require.Positive(t, jobs.Load())

			var groups []string
			for group := range s.servers["a"].Host.Nodes() {
				c, err := group.Compare(s.within(time.Minute))
				require.NoError(t, err)
				require.True(t, c.Agree, "%s: %+v", group.Status().Group, c)
				require.Len(t, c.Members, 3)
				groups = append(groups, group.Status().Group)
			}
			require.ElementsMatch(t, []string{"state", "lease", "shard"}, groups)
		})
	})
}
