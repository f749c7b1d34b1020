package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func TestCleanStopHandsTheLeadershipOver(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		leader, followers := c.roles()
		require.Equal(t, "+OK", c.send(leader, "SET k v EX 86400"))
		began := time.Now()
		require.NoError(t, c.store(leader).close())
		require.Equal(t, "$1 v", c.send(followers[0], "GET k"))
		require.Less(t, time.Since(began), raft.DefaultElection/2, "too short for an election without a handover")

		c.Crash(leader)
		c.start(leader)
		require.Equal(t, "$1 v", c.send(leader, "GET k"))
	})
}
