package server_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func TestAddedGroupKeepsEightMiBByDefault(t *testing.T) {
	simulate(t, 1, abc[:1], nil, func(t *testing.T, s *site) {
		for _, tt := range []struct{ keepEntries, kept int }{{0, 8}, {1000, 9}} {
			node, err := s.servers["a"].StartGroup(raft.Config{
				Group: fmt.Sprint(tt.kept), StateMachine: &counter{}, Voters: abc[:1], KeepEntries: tt.keepEntries,
			})
			require.NoError(t, err)
			for range 9 {
				_, err := node.Propose(s.within(time.Minute), make([]byte, 1e6))
				require.NoError(t, err)
			}
			require.NoError(t, node.Snapshot(s.within(time.Minute)))
			status := node.Status()
			require.EqualValues(t, tt.kept, status.Last+1-status.First)
		}
	})
}
