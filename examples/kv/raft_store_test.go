package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// waitLeader waits until all running nodes have the same leader.
func (c *cluster) waitLeader(t *testing.T) string {
	t.Helper()
	leader := ""
	require.Eventually(t, func() bool {
		followers := map[string]int{}
		for _, n := range c.nodes {
			leader = n.store.(*raftStore).node.Status().Leader
			followers[leader]++
		}
		return c.nodes[leader] != nil && followers[leader] == len(c.nodes)
	}, 10*time.Second, time.Millisecond)
	return leader
}

// makeLeader waits until a node leads. A transfer fails if the node's disk is slow for an election
// timeout, so it may take several.
func (c *cluster) makeLeader(t *testing.T, name string) {
	t.Helper()
	node := c.nodes[name].store.(*raftStore).node
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		assert.NoError(collect, node.TransferLeadership(t.Context(), name))
	}, time.Minute, time.Millisecond)
}

func TestRaftRepliesAreThoseOfRedis(t *testing.T) {
	startRaftCluster(t, "a").requireReplies(t, "testdata/own.txt")
	for _, file := range []string{"testdata/redis.txt", "testdata/redis_raft.txt", "testdata/redis_transactions.txt", "testdata/redis_resp3.txt"} {
		startRaftCluster(t, "a", "b", "c").requireReplies(t, file)
	}
}

// The test kills three leaders while clients of the other nodes increment a key. Every INCR
// is acknowledged, and done once.
func TestIncrIsDoneOnceWhenLeadersFail(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c", "d", "e")
	ctx, cancel := context.WithCancel(t.Context())
	var replies sync.Map
	var acknowledged atomic.Int64
	var clients sync.WaitGroup
	for i := range 8 {
		clients.Go(func() {
			commands := c.nodes[c.names[i%2]].server.commands
			for ctx.Err() == nil {
				reply := executeAs(context.Background(), commands, &client{}, "INCR", "n")
				n, err := strconv.Atoi(strings.TrimSpace(strings.TrimPrefix(reply, ":")))
				if _, twice := replies.LoadOrStore(n, true); twice || err != nil {
					t.Errorf("reply %q, received twice: %v", reply, twice)
				}
				acknowledged.Add(1)
			}
		})
	}
	waitForProgress := func() {
		goal := acknowledged.Load() + 100
		require.Eventually(t, func() bool { return acknowledged.Load() >= goal }, 10*time.Second, time.Millisecond)
	}
	for _, name := range c.names[2:] {
		waitForProgress()
		c.makeLeader(t, name)
		waitForProgress()
		c.kill(name)
		waitForProgress()
		c.restart(t, name)
	}
	cancel()
	clients.Wait()
	for _, name := range c.names {
		want := fmt.Sprint(acknowledged.Load())
		require.Equal(t, fmt.Sprintf("$%d\r\n%s\r\n", len(want), want), c.execute(t.Context(), name, "GET", "n"))
	}
}

// MGET never returns a part of an MSET.
func TestMSetIsAtomic(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c")
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "MSET", "x", "0", "y", "0", "z", "0"))
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for _, name := range c.names {
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				value := fmt.Sprint(name, i)
				if reply := c.execute(t.Context(), name, "MSET", "x", value, "y", value, "z", value); reply != "+OK\r\n" {
					t.Errorf("%q", reply)
				}
			}
		})
	}
	for i := range 300 {
		reply := strings.Split(c.execute(t.Context(), c.names[i%3], "MGET", "x", "y", "z"), "\r\n")
		require.Len(t, reply, 8)
		require.Equal(t, reply[2], reply[4])
		require.Equal(t, reply[2], reply[6])
	}
	cancel()
	clients.Wait()
}

// All nodes are killed at the same time, and restart from their disks. Expired keys stay
// expired, and the other keys keep their time of expiry.
func TestRaftDataSurvivesARestartOfAllNodes(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c")
	const keys = 250 // more than the entries between two snapshots
	for i := range keys {
		require.Equal(t, "+OK\r\n", c.execute(t.Context(), c.names[i%3], "SET", fmt.Sprint("key ", i), fmt.Sprintf("%03d", i)))
	}
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "expired", "1", "PXAT", "1"))
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "expires", "1", "EX", "1000"))
	for range 2 {
		for _, name := range c.names {
			c.kill(name)
		}
		for _, name := range c.names {
			c.start(t, name)
		}
		for i := range keys {
			require.Equal(t, fmt.Sprintf("$3\r\n%03d\r\n", i), c.execute(t.Context(), c.names[i%3], "GET", fmt.Sprint("key ", i)))
		}
		require.Equal(t, ":0\r\n", c.execute(t.Context(), "b", "EXISTS", "expired"))
		require.Regexp(t, `^:(9[0-9][0-9]|1000)\r\n$`, c.execute(t.Context(), "c", "TTL", "expires"))
	}
}

// A node that was down for long gets a snapshot, because the log of the other nodes does not
// begin early enough.
func TestNodeCopiesSnapshot(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c")
	c.kill("c")
	for i := range 300 {
		require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", fmt.Sprint("key ", i), fmt.Sprintf("%03d", i)))
	}
	c.restart(t, "c")
	require.Regexp(t, `\r\nsnapshots_fetched:[1-9]\r\n`, c.execute(t.Context(), "c", "INFO", "consensus"))
	for i := range 300 {
		require.Equal(t, fmt.Sprintf("$3\r\n%03d\r\n", i), c.execute(t.Context(), "c", "GET", fmt.Sprint("key ", i)))
	}
}

func TestRaftNodeAloneReturnsErrors(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c")
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "k", "1"))
	c.makeLeader(t, "b")
	c.kill("b")
	c.kill("c")
	for _, words := range [][]string{{"GET", "k"}, {"SET", "k", "2"}, {"INCR", "k"}} {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		require.Regexp(t, `^-NOQUORUM the (read failed|write was not done|write may still take effect): `, c.execute(ctx, "a", words...), "%q", words)
		cancel()
	}
	require.Equal(t, "+PONG\r\n", c.execute(t.Context(), "a", "PING"))
	require.Eventually(t, func() bool { return strings.Contains(c.execute(t.Context(), "a", "INFO"), "\r\nstate:leaderless\r\n") }, 10*time.Second, time.Millisecond)
}

// If a key has expired for one client, no client gets it any more.
func TestKeysExpireOnAllNodes(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c")
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "k", "1", "PX", "60"))
	require.Eventually(t, func() bool { return c.execute(t.Context(), "b", "GET", "k") == "$-1\r\n" }, 10*time.Second, time.Millisecond)
	for _, name := range c.names {
		require.Equal(t, "$-1\r\n", c.execute(t.Context(), name, "GET", "k"))
		require.Equal(t, ":-2\r\n", c.execute(t.Context(), name, "PTTL", "k"))
	}
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "c", "SET", "k", "2", "NX"))
}

// INFO agrees with waitReady at once, although the node's own wait may end later.
func TestNodeThatIsReadyIsNotRecovering(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c")
	for _, name := range c.names {
		require.NotContains(t, c.execute(t.Context(), name, "INFO"), "state:recovering")
	}
}

func TestRaftInfo(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c")
	leader := c.waitLeader(t)
	require.Eventually(t, func() bool { return strings.Contains(c.execute(t.Context(), "b", "INFO"), "\r\nstate:ready\r\n") }, 10*time.Second, time.Millisecond)
	all := c.execute(t.Context(), "b", "INFO")
	for _, line := range []string{"node:b", "mode:cp", "nodes:a,b,c", "replicas:3", "replicas_that_must_answer:2", "leader:" + leader} {
		require.Contains(t, all, "\r\n"+line+"\r\n")
	}
}

func TestOnlyTheFirstWriteOpensSessions(t *testing.T) {
	c := startRaftCluster(t, "a")
	node := c.nodes["a"].store.(*raftStore).node
	c.execute(t.Context(), "a", "SET", "key", "first")
	before := node.Status().Last
	for range sessionCount {
		c.execute(t.Context(), "a", "SET", "key", "later")
	}
	require.Equal(t, before+sessionCount, node.Status().Last)
}

func TestExpiredSessionIsReplaced(t *testing.T) {
	c := startRaftCluster(t, "a")
	s := c.nodes["a"].store.(*raftStore)
	session, err := s.session(t.Context())
	require.NoError(t, err)
	s.removeSession(session)
	for range sessionCount {
		other, err := s.session(t.Context())
		require.NoError(t, err)
		require.NotSame(t, session, other)
	}
}
