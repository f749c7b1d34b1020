package server_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

// Other machines of added groups take a snapshot after 8 MiB.
func TestLogOfATableInAnAddedGroupFollowsItsSnapshot(t *testing.T) {
	simulate(t, 1, abc[:1], nil, func(t *testing.T, s *site) {
		db := table.New(table.Config{})
		node, err := s.servers["a"].StartGroup(raft.Config{Group: "rows", StateMachine: db.StateMachine(), Voters: abc[:1]})
		require.NoError(t, err)
		put := func(megabytes int) {
			for key := range megabytes {
				require.NoError(t, table.Of[[]byte](db, "rows").Put(s.within(time.Minute), fmt.Sprint(key), make([]byte, 1e6)))
			}
			time.Sleep(time.Second) // a snapshot that has begun ends
		}
		put(11)
		require.NoError(t, node.Snapshot(s.within(time.Minute)))
		before := node.Stats().Snapshots
		put(10)
		require.Equal(t, before, node.Stats().Snapshots)
		put(2)
		require.Equal(t, before+1, node.Stats().Snapshots)
	})
}
