//go:build !race

package raft_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// This test does not run with the race detector, which makes sync.Pool drop objects at
// random. It counts the allocations of all three nodes.
func TestProposeAllocatesOnlyTheCopiesOfTheFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, raft.Config{StateMachine: &counter{}}, abc...)
		leader := c.leader()
		command, ctx := make([]byte, 16), t.Context()
		allocs := testing.AllocsPerRun(2000, func() {
			if _, err := leader.Propose(ctx, command); err != nil {
				t.Error(err)
			}
		})
		require.LessOrEqual(t, allocs, 2.0)
	})
}

func TestBarrierWithoutABacklogAllocatesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := startCluster(t, raft.Config{StateMachine: &counter{}}, "a").leader()
		ctx := t.Context()
		allocs := testing.AllocsPerRun(200, func() {
			if err := leader.Barrier(ctx); err != nil {
				t.Error(err)
			}
		})
		require.LessOrEqual(t, allocs, 1.0)
	})
}
