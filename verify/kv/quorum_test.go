package kv

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

// Tests of servers with -mode ap, which use package quorum and store their data in memory.

// A killed server loses its data. It must copy the data from the others before it is ready,
// because the next server is killed right after that.
func TestQuorumLosesNoWriteWhenServersAreKilled(t *testing.T) {
	c := startQuorumCluster(t, shortTimeouts()...)
	l := startLoad(t, c)
	l.waitProgress(300)
	for range 2 {
		for _, s := range c.servers {
			s.kill()
			l.waitProgress(1000)
			s.start(t)
			s.waitReady(t)
		}
	}
	l.waitProgress(300)
	l.stopAndCheck()
}

// A paused server misses writes. After the pause it must not return its old values.
func TestQuorumReadsAreNotStaleAfterPause(t *testing.T) {
	c := startQuorumCluster(t, shortTimeouts()...)
	l := startLoad(t, c)
	l.waitProgress(300)
	for i, s := range c.servers {
		s.pause(t)
		peer := c.servers[(i+1)%len(c.servers)]
		require.Eventually(t, func() bool { return !peer.isConnectedTo(t, s) }, waitTimeout, 10*time.Millisecond)
		l.waitProgress(300)
		s.resume(t)
		l.waitReadable(l.current[0].Load(), s)
	}
	l.waitProgress(300)
	l.stopAndCheck()
}

// An isolated server acknowledges no write and returns no value, while the other servers
// continue. After it is connected again, it returns what they have written.
func TestQuorumIsolatedNodeReturnsErrors(t *testing.T) {
	c := startQuorumCluster(t, shortTimeouts()...)
	l := startLoad(t, c)
	l.waitProgress(300)
	a := c.server("a")
	a.doUntilSuccess(t, "SET", "k", "before")
	c.isolate("a")
	l.waitProgress(300)
	for _, args := range [][]string{{"SET", "k", "during"}, {"GET", "k"}, {"DEL", "k"}} {
		_, err := a.do(args...)
		require.ErrorAs(t, err, new(replyError), "%q", args)
		require.Regexp(t, `^NOQUORUM .*\b1 of 3 nodes answered`, err.Error(), "%q", args)
	}
	c.reconnect("a")
	l.waitReadable(l.current[0].Load(), a)
	l.waitProgress(300)
	l.stopAndCheck()
}

// Servers a and b have a write that c missed. Then b restarts without data, and a is
// isolated. The two servers that are left, b and c, are a majority, but neither has the
// write. So they must return errors until a is back.
func TestQuorumNeedsNodesWithData(t *testing.T) {
	c := startQuorumCluster(t, shortTimeouts()...)
	a, restarted, stale := c.server("a"), c.server("b"), c.server("c")
	a.doUntilSuccess(t, "SET", "k", "old")
	c.isolate("c")
	a.doUntilSuccess(t, "SET", "k", "new")

	c.isolate("a")
	restarted.kill()
	restarted.start(t)
	c.heal("b", "c")
	c.heal("c", "b")
	require.Eventually(t, func() bool {
		_, err := restarted.do("PING")
		return err == nil && stale.isConnectedTo(t, restarted)
	}, waitTimeout, 10*time.Millisecond)
	for range 3 {
		for _, s := range []*server{restarted, stale} {
			_, err := s.do("GET", "k")
			require.ErrorContains(t, err, "NOQUORUM", s.name)
			_, err = s.do("DEL", "k")
			require.ErrorContains(t, err, "NOQUORUM", s.name)
		}
	}

	c.reconnect("a")
	c.reconnect("c")
	restarted.waitReady(t)
	for _, s := range c.servers {
		require.Equal(t, "new", s.doUntilSuccess(t, "GET", "k"))
	}
}

// If data is lost in one direction only, both servers must close the connection. They
// connect again after the fault. Clients can write and read all the time.
func TestQuorumOneWayPartition(t *testing.T) {
	c := startQuorumCluster(t, shortTimeouts()...)
	l := startLoad(t, c)
	l.waitProgress(300)
	for _, names := range [][2]string{{"a", "b"}, {"c", "a"}} {
		from, to := c.server(names[0]), c.server(names[1])
		c.cut(from.name, to.name)
		require.Eventually(t, func() bool { return !from.isConnectedTo(t, to) && !to.isConnectedTo(t, from) }, waitTimeout, 10*time.Millisecond)
		l.waitProgress(300)
		c.heal(from.name, to.name)
		require.Eventually(t, func() bool { return from.isConnectedTo(t, to) && to.isConnectedTo(t, from) }, waitTimeout, 10*time.Millisecond)
		l.waitProgress(300)
	}
	l.stopAndCheck()
}

// After load and faults, a server must have as many goroutines and open files as before.
// The transport may keep 16 idle goroutines for each peer.
func TestQuorumServersLeakNoResources(t *testing.T) {
	c := startQuorumCluster(t, shortTimeouts()...)
	a, b := c.server("a"), c.server("b")
	goroutines, files := a.infoNumber(t, "goroutines"), a.openFiles(t)
	l := startLoad(t, c)
	l.waitProgress(200)
	c.isolate("a")
	l.waitProgress(200)
	c.reconnect("a")
	b.kill()
	l.waitProgress(200)
	b.start(t)
	b.waitReady(t)
	l.stopAndCheck()
	memory := a.infoNumber(t, "memory_bytes")
	require.Eventually(t, func() bool {
		return a.infoNumber(t, "connected_clients") == 1 && a.infoNumber(t, "goroutines") <= goroutines+2*16+4 && a.openFiles(t) <= files+2
	}, waitTimeout, 20*time.Millisecond, "before the load there were %d goroutines and %d open files", goroutines, files)
	require.Less(t, memory, 128<<20)
}

func TestQuorumServersStopOnSIGTERM(t *testing.T) {
	c := startQuorumCluster(t, shortTimeouts()...)
	startLoad(t, c).waitProgress(300)
	c.requireStopOnSIGTERM()
}

func TestGetAndSetAreLinearizableUnderFaults(t *testing.T) {
	const clients, keys, commandsPerClient = 6, 5, 1500
	c := startQuorumCluster(t, shortTimeouts()...)
	h := newHistory()
	var wg sync.WaitGroup
	for id := range clients {
		wg.Go(func() {
			random, client := rand.New(rand.NewPCG(3, uint64(id))), newClient(c.servers...)
			defer client.close()
			for i := range commandsPerClient {
				cmd := command{name: []string{"GET", "SET"}[random.IntN(2)], value: fmt.Sprintf("%d.%d", id, i)}
				h.do(id, client, client.randomServer(random), fmt.Sprint("key ", random.IntN(keys)), cmd)
			}
		})
	}
	first, second, third := c.servers[0], c.servers[1], c.servers[2]
	for _, s := range c.servers {
		s.kill()
		s.start(t)
		s.waitReady(t)
		c.isolate(s.name)
		require.Eventually(t, func() bool { return !first.isConnectedTo(t, second) || !second.isConnectedTo(t, third) }, waitTimeout, 5*time.Millisecond)
		c.reconnect(s.name)
	}
	wg.Wait()
	for key, operations := range h.byKey {
		resolved := resolveUnknownSets(operations)
		requireLinearizable(t, keyModel(), key, resolved)
		t.Logf("%s: %d commands, and %d SET with unknown outcome that no client has read", key, len(resolved), len(operations)-len(resolved))
	}
}

// resolveUnknownSets finds out what happened to each SET with an unknown outcome:
//
//   - If a client has read its value, the SET was executed before that read returned.
//   - If no client has read its value, the SET makes no difference and is removed.
//
// The result is linearizable if and only if the history is, but porcupine is much faster,
// because it need not try the SET at every later time. The history must contain only GET
// and SET.
func resolveUnknownSets(operations []porcupine.Operation) (resolved []porcupine.Operation) {
	firstRead := map[string]int64{} // by value: when the first read of it returned
	for _, op := range operations {
		value := op.Output.(string)
		if first, found := firstRead[value]; !found || op.Return < first {
			firstRead[value] = op.Return
		}
	}
	for _, op := range operations {
		if op.Output == unknownOutcome {
			first, found := firstRead[op.Input.(command).value]
			if !found {
				continue
			}
			op.Return = max(first, op.Call)
		}
		resolved = append(resolved, op)
	}
	return resolved
}
