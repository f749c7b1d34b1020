package server_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/sim"
)

// slotCounts counts the slots that one node has begun, and those whose command has failed.
type slotCounts struct{ begun, failed atomic.Int64 }

func (s *site) countSlots(name string) *slotCounts {
	node, counts := s.servers[name], &slotCounts{}
	node.Go(func(ctx context.Context) error {
		return node.Leases.Every(ctx, "job", time.Second, func(ctx context.Context, _ time.Time, _ lease.Token) error {
			counts.begun.Add(1)
			if _, err := node.Propose(ctx, nil); err != nil {
				counts.failed.Add(1)
			}
			return nil
		})
	})
	return counts
}

func TestRemovedNodeTakesNoSlotUntilItIsAddedAgain(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		simulate(t, seed, []string{"a", "b", "c"}, nil, func(t *testing.T, s *site) {
			leader := []string{"a", "b"}[seed%2]
			for group := range s.servers[leader].Host.Nodes() {
				require.NoError(t, group.TransferLeadership(s.within(time.Minute), leader))
			}
			byB := s.countSlots("b")
			time.Sleep(time.Until(time.Now().Add(3 * time.Second).Truncate(time.Second).Add(time.Second / 4)))
			for group := range s.servers["a"].Host.Nodes() {
				require.NoError(t, group.Remove(s.within(time.Minute), "b"))
			}
			before := byB.begun.Load()
			require.Positive(t, before)
			time.Sleep(lease.DefaultTTL + 2*time.Second)
			require.Equal(t, before, byB.begun.Load())
			require.Contains(t, s.servers["b"].Leases.Stats().PauseReason, "removed")

			for group := range s.servers["a"].Host.Nodes() {
				require.NoError(t, group.AddVoter(s.within(time.Minute), "b"))
			}
			time.Sleep(4 * time.Second)
			require.Greater(t, byB.begun.Load(), before)
			require.Zero(t, byB.failed.Load())
		})
	})
}

func TestNodeThatOnlyLeftTheGroupOfTheLeasesKeepsItsJob(t *testing.T) {
	simulate(t, 1, []string{"a", "b", "c"}, nil, func(t *testing.T, s *site) {
		byB := s.countSlots("b")
		require.NoError(t, s.servers["a"].Leases.Node().Remove(s.within(time.Minute), "b"))
		time.Sleep(12 * time.Second)
		require.GreaterOrEqual(t, byB.begun.Load(), int64(11))
		require.Zero(t, byB.failed.Load())
	})
}

func TestNodeThatOnlyLeftTheGroupOfTheStateStopsAtItsNextRenewal(t *testing.T) {
	simulate(t, 1, []string{"a", "b", "c"}, nil, func(t *testing.T, s *site) {
		byB := s.countSlots("b")
		time.Sleep(3 * time.Second)
		require.NoError(t, s.servers["a"].Node.Remove(s.within(time.Minute), "b"))
		time.Sleep(lease.DefaultTTL / 8)
		before := byB.begun.Load()
		time.Sleep(lease.DefaultTTL)
		require.Equal(t, before, byB.begun.Load())
	})
}
