package kv

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Tests of servers with -mode ap that store their data on disk, and whose nodes change.

// startDiskCluster starts servers with -mode ap and -data. At first a, b and c store the data.
func startDiskCluster(t *testing.T, names ...string) *cluster {
	t.Helper()
	dir := t.TempDir()
	return startServers(t, names, func(name string) []string {
		return append(shortTimeouts(), "-data", filepath.Join(dir, name), "-nodes", "a,b,c", "-engine", "bolt")
	})
}

// waitInfo waits until a field of INFO has a value.
func (s *server) waitInfo(t *testing.T, name, want string) {
	t.Helper()
	require.Eventually(t, func() bool {
		info, err := s.do("INFO")
		return err == nil && infoField(info, name) == want
	}, waitTimeout, 5*time.Millisecond, "%s of server %s is not %q", name, s.name, want)
}

// setSplit blocks all data between some servers and the others, or ends that.
func (c *cluster) setSplit(split bool, side ...string) {
	for link := range c.proxies {
		if slices.Contains(side, link[0]) != slices.Contains(side, link[1]) {
			c.setBlocked(link[0], link[1], split)
		}
	}
}

// writeKeys writes keys that no client reads or writes during the faults, so that only the
// servers can move them. It returns a function that reads them.
func writeKeys(t *testing.T, s *server, count int) (requireKeys func(s *server)) {
	for i := range count {
		s.doUntilSuccess(t, "SET", fmt.Sprint("unused ", i), fmt.Sprint(i))
	}
	return func(s *server) {
		for i := range count {
			require.Equal(t, fmt.Sprint(i), s.doUntilSuccess(t, "GET", fmt.Sprint("unused ", i)))
		}
	}
}

// All three first nodes are replaced, between and during other faults.
func TestQuorumIsLinearizableWhileNodesChange(t *testing.T) {
	c := startDiskCluster(t, "a", "b", "c", "d", "e", "f")
	a, b, d, e := c.server("a"), c.server("b"), c.server("d"), c.server("e")
	requireKeys := writeKeys(t, a, 50)
	g := startClients(t, c, workload{commands: []string{"GET", "GET", "EXISTS", "SET", "SET"}, model: keyModel})
	change := func(s *server, verb, name, want string) {
		t.Helper()
		require.Equal(t, want, s.doUntilSuccess(t, "NODES", verb, name))
	}
	for i, fault := range []func(){
		c.restartAll,
		func() { change(a, "ADD", "d", "a,b,c,d") },
		func() { // the halves of the network each have a majority for some keys
			c.setSplit(true, "a", "b", "e")
			require.Eventually(t, func() bool { return !a.isConnectedTo(t, d) }, waitTimeout, 5*time.Millisecond)
			g.waitProgress(t, 20)
			c.setSplit(false, "a", "b", "e")
		},
		func() { // b misses two epochs, and returns with its old data
			b.kill()
			change(a, "REMOVE", "b", "a,c,d")
			change(a, "ADD", "e", "a,c,d,e")
			b.start(t)
		},
		func() { // all servers are killed as soon as a change has begun
			_, err := fmt.Fprint(mustDial(t, a.clientAddress), "NODES REMOVE c\r\n")
			require.NoError(t, err)
			a.waitInfo(t, "epoch", "4")
			c.restartAll()
			change(a, "REMOVE", "c", "a,d,e")
		},
		func() { // the flags of e name only the first nodes
			e.loseDisk(t)
			e.start(t)
			e.waitInfo(t, "epoch", "4")
			e.waitReady(t)
		},
		func() { change(a, "ADD", "f", "a,d,e,f") },
		func() { change(a, "REMOVE", "a", "d,e,f") },
	} {
		g.waitProgress(t, 200)
		t.Logf("fault %d after %v", i, time.Since(g.history.started))
		fault()
	}
	for _, s := range c.servers[:3] {
		s.loseDisk(t)
	}
	g.waitProgress(t, 200)
	g.stopAndCheckHistory(t, c.servers[3:])
	requireKeys(d)
}

// An isolated server misses writes and a deletion. It gets them although no client reads.
func TestQuorumRepairsWithoutReads(t *testing.T) {
	c := startDiskCluster(t, "a", "b", "c")
	a, stale := c.server("a"), c.server("c")
	a.doUntilSuccess(t, "SET", "deleted", "v")
	stale.waitInfo(t, "keys", "1")
	c.isolate("c")
	require.Eventually(t, func() bool { return !a.isConnectedTo(t, stale) }, waitTimeout, 5*time.Millisecond)
	requireKeys := writeKeys(t, a, 50)
	a.doUntilSuccess(t, "DEL", "deleted")
	c.restartAll() // so that no write is still on its way
	stale.waitInfo(t, "keys", "1")
	c.reconnect("c")
	stale.waitInfo(t, "deleted_keys", "1")
	stale.waitInfo(t, "keys", "50")
	requireKeys(stale)
}

// A session moves to a server that has missed its last write.
func TestQuorumSessionNeverGoesBack(t *testing.T) {
	c := startDiskCluster(t, "a", "b", "c")
	a, stale := c.server("a"), c.server("c")
	// inSession sends a command in the session of a token, and returns the next token, too.
	inSession := func(s *server, token []string, args ...string) (reply string, next []string, err error) {
		conn := mustDial(t, s.clientAddress)
		_, err = conn.do(append([]string{"SESSION", "START"}, token...)...)
		require.NoError(t, err)
		if reply, err = conn.do(args...); err != nil {
			return "", nil, err
		}
		text, err := conn.do("SESSION", "END")
		return reply, []string{text}, err
	}
	set := func(value string) (token []string) {
		require.Eventually(t, func() bool {
			_, token, _ = inSession(a, nil, "SET", "k", value)
			return token != nil
		}, waitTimeout, 5*time.Millisecond)
		return token
	}
	c.isolate("b") // so that the write needs c
	other := set("old")
	c.reconnect("b")
	c.isolate("c")
	token := set("new")

	value, _, err := inSession(stale, other, "GET", "k")
	require.NoError(t, err)
	require.Equal(t, "old", value, "another session may read the old value")
	_, _, err = inSession(stale, token, "GET", "k")
	require.ErrorContains(t, err, "NOQUORUM")
	c.reconnect("c")
	require.Eventually(t, func() bool {
		value, _, err = inSession(stale, token, "GET", "k")
		return err == nil
	}, waitTimeout, 10*time.Millisecond)
	require.Equal(t, "new", value)
}

// Each server knows only the address of a. One comes back with another address. The others
// continue without the seed, and gossip reports its failure but does not remove it.
func TestServersFindEachOtherFromOneSeed(t *testing.T) {
	c := startDiskCluster(t, "a", "b", "c")
	a, b := c.server("a"), c.server("b")
	for _, s := range c.servers {
		i := slices.Index(s.args, "-peers")
		s.args = append(slices.Delete(s.args, i, i+2), "-seeds", "a="+a.nodeAddress, "-address", s.nodeAddress)
	}
	c.restartAll()
	requireKeys := writeKeys(t, b, 5)
	b.kill()
	a.waitInfo(t, "nodes_alive", "a,c")
	b.args[len(b.args)-1] = freeAddress(t)
	b.start(t)
	for _, s := range c.servers {
		s.waitInfo(t, "nodes_alive", "a,b,c")
	}
	a.kill()
	b.waitInfo(t, "nodes_failed", "a")
	b.waitInfo(t, "nodes", "a,b,c")
	requireKeys(c.server("c"))
}
