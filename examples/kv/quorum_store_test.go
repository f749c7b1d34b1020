package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQuorumRepliesAreThoseOfRedis(t *testing.T) {
	for _, names := range [][]string{{"a"}, {"a", "b"}, {"a", "b", "c"}, {"a", "b", "c", "d", "e", "f", "g"}} {
		t.Run(fmt.Sprint(len(names), " nodes"), func(t *testing.T) {
			startQuorumCluster(t, names...).requireReplies(t, "testdata/redis.txt")
			startQuorumCluster(t, names...).requireReplies(t, "testdata/own.txt")
		})
	}
}

// Without consensus, a command that reads and writes in one step is an error, and changes
// nothing.
func TestQuorumRejectsCommandsThatNeedRaft(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "k", "1"))
	for _, words := range [][]string{
		{"SET", "k", "2", "NX"},
		{"SET", "k", "2", "XX"},
		{"SET", "k", "2", "IFEQ", "1"},
		{"SET", "k", "2", "GET"},
		{"SET", "k", "2", "KEEPTTL"},
		{"GETSET", "k", "2"},
		{"GETDEL", "k"},
		{"INCR", "k"},
		{"APPEND", "k", "2"},
		{"EXPIRE", "k", "2"},
		{"PERSIST", "k"},
		{"SETNX", "k", "2"},
		{"SETRANGE", "k", "0", "2"},
		{"INCRBYFLOAT", "k", "2"},
		{"FLUSHDB"},
	} {
		require.Equal(t, "-ERR this command needs -mode cp\r\n", c.execute(t.Context(), "b", words...), "%q", words)
	}
	require.Equal(t, "$1\r\n1\r\n", c.execute(t.Context(), "c", "GET", "k"))
}

func TestSizeLimits(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	value := strings.Repeat("v", maxValue)
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "k", value))
	require.Equal(t, fmt.Sprintf("$%d\r\n%s\r\n", maxValue, value), c.execute(t.Context(), "b", "GET", "k"))
	require.Equal(t, fmt.Sprintf("-ERR a value has at most %d bytes, this one has %d\r\n", maxValue, maxValue+1),
		c.execute(t.Context(), "a", "SET", "k", value+"v"))

	key := strings.Repeat("k", maxKey)
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", key, value))
	require.Contains(t, c.execute(t.Context(), "b", "SET", key+"k", "1"), "-ERR a key has 1 to ")
	require.Contains(t, c.execute(t.Context(), "b", "GET", key+"k"), "-ERR a key has 1 to ")
}

func TestQuorumWorksWithoutOneNode(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "k", "1"))
	c.kill("c")
	require.Equal(t, "$1\r\n1\r\n", c.execute(t.Context(), "b", "GET", "k"))
	require.Equal(t, ":1\r\n", c.execute(t.Context(), "b", "DEL", "k"))
	require.Equal(t, ":0\r\n", c.execute(t.Context(), "a", "DEL", "k"))
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "b", "SET", "k", "2"))
	require.Equal(t, "$1\r\n2\r\n", c.execute(t.Context(), "a", "GET", "k"))
}

func TestQuorumNodeAloneReturnsErrors(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "k", "1"))
	c.kill("b")
	c.kill("c")
	for _, words := range [][]string{{"GET", "k"}, {"SET", "k", "2"}, {"DEL", "k"}, {"EXISTS", "k"}, {"TTL", "k"}, {"MSET", "k", "2"}} {
		require.Regexp(t, `^-NOQUORUM 1 of 3 nodes answered, need 2: b: .*; c: `, c.execute(t.Context(), "a", words...), "%q", words)
	}
	require.Equal(t, "+PONG\r\n", c.execute(t.Context(), "a", "PING"))
}

// All nodes lose their memory, one after the other. Each copies the data back before the next
// one is killed.
func TestQuorumDataSurvivesTheLossOfEveryNode(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	for i := range 200 {
		require.Equal(t, "+OK\r\n", c.execute(t.Context(), c.names[i%3], "SET", fmt.Sprint("key ", i), fmt.Sprintf("%03d", i)))
	}
	for _, name := range c.names {
		c.kill(name)
		c.restart(t, name)
	}
	for i := range 200 {
		require.Equal(t, fmt.Sprintf("$3\r\n%03d\r\n", i), c.execute(t.Context(), c.names[i%3], "GET", fmt.Sprint("key ", i)))
	}
}

func TestInfo(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	all := c.execute(t.Context(), "b", "INFO")
	for _, line := range []string{"node:b", "mode:ap", "state:ready", "nodes:a,b,c", "replicas:3", "replicas_that_must_answer:2", "maxclients:1000"} {
		require.Contains(t, all, "\r\n"+line+"\r\n")
	}
	require.Regexp(t, `\r\ngoroutines:[1-9][0-9]*\r\n`, all)
	require.Regexp(t, `\r\nmemory_bytes:[1-9][0-9]*\r\n`, all)
	section := c.execute(t.Context(), "b", "INFO", "Cluster")
	require.Contains(t, section, "# Cluster")
	require.NotContains(t, section, "# Server")
	require.Equal(t, "$0\r\n\r\n", c.execute(t.Context(), "b", "INFO", "nosuch"))
}
