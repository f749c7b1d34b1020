package main

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var algorithms = map[string]algorithm{"bully": bully, "ring": ring}

func TestOnlyTheLeaseKeepsLeadersApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, elect := range algorithms {
			s, err := measure(t.Output(), name, elect.run)
			require.NoError(t, err)
			require.Greater(t, s.overlap, 900*time.Millisecond, name)
			require.Greater(t, s.lateWrites, 90, name)
		}
		s, err := measure(t.Output(), "lease", runLease)
		require.NoError(t, err)
		require.NotZero(t, s.replacedAt)
		require.Zero(t, s.overlap)
		require.Zero(t, s.lateWrites)
	})
}

func TestStoreRefusesAPausedLeader(t *testing.T) {
	s := &store{finish: func() {}}
	s.write("c", 1)
	s.write("b", 2)
	s.write("c", 1)
	require.Zero(t, s.lateWrites)
}

// Whichever nodes work, and whichever of them starts the election, only the highest one wins.
func TestHighestNodeIsElected(t *testing.T) {
	defer func(before []string) { nodes = before }(nodes)
	nodes = []string{"a", "b", "c", "d", "e"}
	for name, elect := range algorithms {
		for set := 1; set < 1<<len(nodes); set++ {
			var working []string
			for i, node := range nodes {
				if set&(1<<i) != 0 {
					working = append(working, node)
				}
			}
			for _, first := range working {
				winners := map[string]bool{}
				var propose func(to, candidate string) bool
				propose = func(to, candidate string) bool {
					answers := slices.Contains(working, to)
					if answers && elect(to, candidate, propose) {
						winners[to] = true
					}
					return answers
				}
				propose(first, "")
				require.Equal(t, map[string]bool{slices.Max(working): true}, winners, "%s: %s starts, %v work", name, first, working)
			}
		}
	}
}
