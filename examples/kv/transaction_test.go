package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// Clients on all nodes increment a key with WATCH, GET and SET, while the leader fails. If
// EXEC succeeds, no other client has changed the key in the meantime.
func TestWatchPreventsLostUpdates(t *testing.T) {
	c := startRaftCluster(t, "a", "b", "c")
	leader := c.waitLeader(t)
	var clients sync.WaitGroup
	for i, name := range slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return name == leader }) {
		commands := c.nodes[name].server.commands
		clients.Go(func() {
			client := &client{id: int64(i)}
			for done := 0; done < 50; {
				executeAs(context.Background(), commands, client, "WATCH", "n")
				lines := strings.Split(executeAs(context.Background(), commands, client, "GET", "n"), "\r\n")
				n := 0
				if len(lines) > 2 {
					n, _ = strconv.Atoi(lines[1])
				}
				executeAs(context.Background(), commands, client, "MULTI")
				executeAs(context.Background(), commands, client, "SET", "n", fmt.Sprint(n+1))
				switch reply := executeAs(context.Background(), commands, client, "EXEC"); reply {
				case "*1\r\n+OK\r\n":
					done++
				case "*-1\r\n":
				default:
					t.Errorf("%q", reply)
					return
				}
			}
		})
	}
	c.kill(leader)
	clients.Wait()
	c.restart(t, leader)
	require.Equal(t, "$3\r\n100\r\n", c.execute(t.Context(), leader, "GET", "n"))
}

// The largest transaction fits into an entry of the Raft log.
func TestLargestTransaction(t *testing.T) {
	c := startRaftCluster(t, "a")
	client := &client{}
	execute := func(words ...string) string {
		return executeAs(t.Context(), c.nodes["a"].server.commands, client, words...)
	}
	for i := range maxWatched {
		require.Equal(t, "+OK\r\n", execute("WATCH", fmt.Sprintf("%0*d", maxKey, i)))
	}
	require.Equal(t, "-ERR a client can watch at most 256 keys\r\n", execute("WATCH", "k"))
	require.Equal(t, "+OK\r\n", execute("MULTI"))
	queued := 0
	for execute("APPEND", "k", "v") == "+QUEUED\r\n" {
		queued++
	}
	require.Contains(t, execute("EXEC"), "-EXECABORT")

	for i := range maxWatched {
		require.Equal(t, "+OK\r\n", execute("WATCH", fmt.Sprintf("%0*d", maxKey, i)))
	}
	require.Equal(t, "+OK\r\n", execute("MULTI"))
	for range queued {
		require.Equal(t, "+QUEUED\r\n", execute("APPEND", "k", "v"))
	}
	require.True(t, strings.HasPrefix(execute("EXEC"), fmt.Sprintf("*%d\r\n:1\r\n:2\r\n", queued)))

	// The old values in the result are limited too.
	require.Equal(t, "+OK\r\n", execute("SET", "k", strings.Repeat("v", 50_000)))
	require.Equal(t, "+OK\r\n", execute("MULTI"))
	for range 30 {
		execute("GET", "k")
	}
	reply := execute("EXEC")
	require.Equal(t, 20, strings.Count(reply, "$50000\r\n"))
	require.Equal(t, 10, strings.Count(reply, "-ERR the values of one transaction have at most 1048576 bytes\r\n"))
}

// Redis would do these writes, so a client expects no partial result.
func TestWriteOutsideTheLimitsAbortsATransaction(t *testing.T) {
	commands := startRaftCluster(t, "a").nodes["a"].server.commands
	longKey, longValue := strings.Repeat("k", maxKey+1), strings.Repeat("v", maxValue+1)
	for _, c := range []struct {
		name    string
		command []string
		aborts  bool
	}{
		{"long value", []string{"SET", "final", longValue}, true},
		{"long value among several", []string{"MSET", "other", "v", "final", longValue}, true},
		{"long key", []string{"INCR", longKey}, true},
		{"empty key", []string{"SET", "", "v"}, true},
		{"read of a long key", []string{"GET", longKey}, false},
		{"value that would grow too long", []string{"SETRANGE", "final", fmt.Sprint(maxValue), "v"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			client := &client{}
			execute := func(words ...string) string { return executeAs(t.Context(), commands, client, words...) }
			require.Equal(t, "+OK\r\n", execute("SET", "draft", "v"))
			require.Equal(t, "+OK\r\n", execute("MULTI"))
			require.Equal(t, "+QUEUED\r\n", execute("DEL", "draft"))
			require.Equal(t, "+QUEUED\r\n", execute(c.command...))
			reply, remaining := `^\*2\r\n:1\r\n-ERR a `, ":0\r\n"
			if c.aborts {
				reply, remaining = "^-EXECABORT .*ERR a (key|value) has", ":1\r\n"
			}
			require.Regexp(t, reply, execute("EXEC"))
			require.Equal(t, remaining, execute("EXISTS", "draft", "final", "other"))
		})
	}
}

// With -mode ap, no command of a transaction is done.
func TestQuorumStoreRejectsTransactions(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	client := &client{}
	for _, e := range []struct{ command, want string }{
		{"WATCH k", "-ERR this command needs -mode cp"},
		{"MULTI", "+OK"},
		{"SET k 1", "+QUEUED"},
		{"EXEC", "-ERR this command needs -mode cp"},
		{"GET k", "$-1"},
	} {
		require.Equal(t, e.want+"\r\n", executeAs(t.Context(), c.nodes["a"].server.commands, client, strings.Fields(e.command)...), e.command)
	}
}
