package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNodesAreAddedAndRemoved(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	for i := range 50 {
		require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", fmt.Sprint(i), "v"))
	}
	require.Contains(t, c.execute(t.Context(), "a", "NODES", "ADD", "d"), `-ERR gossip has not found node "d"`)
	require.Contains(t, c.execute(t.Context(), "a", "NODES", "REMOVE", "b"), "-ERR each key needs 3 nodes")
	require.Contains(t, c.execute(t.Context(), "a", "NODES", "REMOVE", "bb"), `-ERR there is no node "bb"`)

	c.start(t, "d")
	require.Eventually(t, func() bool { return slices.Contains(aliveNodes(c.nodes["a"].gossip), "d") }, time.Minute, time.Millisecond)
	require.Contains(t, c.execute(t.Context(), "a", "INFO"), "\r\nnodes:a,b,c\r\n", "gossip does not decide")
	for range 2 { // a repeated command changes nothing
		require.Equal(t, "$7\r\na,b,c,d\r\n", c.execute(t.Context(), "a", "NODES", "ADD", "d"))
	}
	c.kill("b")
	for range 2 {
		require.Equal(t, "$5\r\na,c,d\r\n", c.execute(t.Context(), "a", "NODES", "REMOVE", "b"))
	}
	require.Contains(t, c.execute(t.Context(), "a", "INFO"), "\r\nepoch:2\r\n")
	for i := range 50 {
		require.Equal(t, "$1\r\nv\r\n", c.execute(t.Context(), "d", "GET", fmt.Sprint(i)))
	}
}

func TestSessionReadsWithoutAMajority(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	client := &client{}
	do := func(words ...string) string {
		return executeAs(t.Context(), c.nodes["a"].server.commands, client, words...)
	}
	require.Equal(t, "-ERR SESSION END without SESSION START\r\n", do("SESSION", "END"))
	require.Regexp(t, "^-ERR ", do("SESSION", "START", "not a token"))
	require.Equal(t, "+OK\r\n", do("SESSION", "START"))
	c.kill("b")
	require.Equal(t, "+OK\r\n", do("SET", "k", "v"))
	token := strings.Split(do("SESSION", "END"), "\r\n")[1]
	c.kill("c")
	require.Regexp(t, "^-NOQUORUM ", do("GET", "k"))
	require.Equal(t, "+OK\r\n", do("SESSION", "START", token))
	require.Equal(t, "$1\r\nv\r\n", do("GET", "k"))
	require.Regexp(t, "^-NOQUORUM ", do("DEL", "other"), "one node cannot know that a key does not exist")
}

func TestClusterCommandsNeedTheirMode(t *testing.T) {
	c := startRaftCluster(t, "a")
	require.Equal(t, "-ERR this command needs -mode ap\r\n", c.execute(t.Context(), "a", "NODES", "ADD", "b"))
	require.Equal(t, "-ERR this command needs -mode ap\r\n", c.execute(t.Context(), "a", "SESSION", "START"))
	require.Regexp(t, "^-ERR unknown command", c.execute(t.Context(), "a", "CUT", "b"), "without -debug")
}

func TestNodeWithOtherReplicasIsRefusedAtOnce(t *testing.T) {
	c := startQuorumCluster(t, "a")
	c.names = []string{"a", "b"}
	c.start(t, "b")
	require.Eventually(t, func() bool { return slices.Contains(aliveNodes(c.nodes["a"].gossip), "b") }, time.Minute, time.Millisecond)
	require.Regexp(t, "^-ERR .* start it with -replicas 1", c.execute(t.Context(), "a", "NODES", "ADD", "b"))
	require.Regexp(t, "^-ERR .* without -data", c.execute(t.Context(), "a", "BACKUP"))
}
