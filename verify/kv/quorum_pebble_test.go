package kv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// Tests of servers with -mode ap, of which a and b use Pebble, and c uses bolt.

func startMixedCluster(t *testing.T) (c *cluster, dir string) {
	t.Helper()
	dir = t.TempDir()
	return startCluster(t, func(name string) []string {
		engine := map[string]string{"a": "pebble", "b": "pebble", "c": "bolt"}[name]
		return append(shortTimeouts(), "-data", filepath.Join(dir, name), "-engine", engine)
	}), dir
}

// Values expire, and a client counts the keys that no other one uses, while servers are killed.
func TestQuorumOnPebbleIsLinearizableWhenServersAreKilled(t *testing.T) {
	c, dir := startMixedCluster(t)
	a, b := c.server("a"), c.server("b")
	a.waitInfo(t, "engine", "pebble")
	requireKeys := writeKeys(t, a, 50)
	requireList := func(s *server) {
		t.Helper()
		require.Len(t, s.keys(t, "unused *"), 50)
	}
	g := startClients(t, c, workload{commands: []string{"GET", "GET", "EXISTS", "SET", "SET"}, maxExpireMillis: 40, model: expiringKeyModel(time.Millisecond)})
	for _, fault := range []func(){
		c.restartAll,
		func() {
			a.kill()
			g.waitProgress(t, 300)
			requireList(b)
			a.start(t)
		},
		func() {
			b.kill()
			require.NoError(t, os.RemoveAll(filepath.Join(dir, "b")))
			b.start(t)
			requireList(b)
			b.waitReady(t)
		},
		c.restartAll,
	} {
		g.waitProgress(t, 500)
		fault()
		requireList(a)
	}
	g.waitProgress(t, 300)
	g.stopAndCheckHistory(t, c.servers)
	c.server("c").kill()
	requireKeys(b)
}

func TestQuorumOnPebbleLosesNoWriteWhenAllServersAreKilled(t *testing.T) {
	c, _ := startMixedCluster(t)
	c.server("c").kill()
	l := startLoad(t, c)
	for range 3 {
		l.waitProgress(500)
		for _, s := range c.servers[:2] {
			s.kill()
		}
		for _, s := range c.servers[:2] {
			s.start(t)
		}
	}
	c.server("c").start(t)
	l.waitProgress(300)
	l.stopAndCheck()
}

func TestQuorumOnPebbleRestoresABackup(t *testing.T) {
	c, dir := startMixedCluster(t)
	a := c.server("a")
	writeKeys(t, a, 10)
	backup := a.doUntilSuccess(t, "BACKUP")
	requireKeys := writeKeys(t, a, 20)
	a.kill()
	folder := filepath.Join(dir, "a", "quorum.pebble")
	require.NoError(t, os.RemoveAll(folder))
	require.NoError(t, os.Mkdir(folder, 0o700))
	output, err := exec.CommandContext(t.Context(), "tar", "-xf", backup, "-C", folder).CombinedOutput()
	require.NoError(t, err, "%s", output)
	a.args = append(a.args, "-restored")
	a.start(t)
	a.waitReady(t)
	a.waitInfo(t, "keys", fmt.Sprint(20))
	requireKeys(a)
}

// keys repeats a whole SCAN until it succeeds.
func (s *server) keys(t *testing.T, pattern string) (keys []string) {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: s.clientAddress})
	defer client.Close()
	require.Eventually(t, func() bool {
		scan := client.Scan(t.Context(), 0, pattern, 7).Iterator()
		keys = slices.Collect(scan.Vals(t.Context()))
		return scan.Err() == nil
	}, waitTimeout, 5*time.Millisecond, "SCAN always fails on server %s", s.name)
	return keys
}
