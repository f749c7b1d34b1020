package verify

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// These tests follow the procedures of docs/quorum-operations.md.

func (s *server) dataDir() string  { return s.args[slices.Index(s.args, "-data")+1] }
func (s *server) dataFile() string { return filepath.Join(s.dataDir(), "quorum.db") }

// startFilledCluster returns when a, b and c each have 30 keys.
func startFilledCluster(t *testing.T, names ...string) (c *cluster, requireKeys func(*server)) {
	t.Parallel()
	c = startDiskCluster(t, names...)
	requireKeys = writeKeys(t, c.servers[0], 30)
	for _, s := range c.servers[:3] {
		s.waitInfo(t, "keys", "30")
	}
	return c, requireKeys
}

// waitInfoMatches waits until a field of INFO matches a regular expression.
func (s *server) waitInfoMatches(t *testing.T, name, want string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		info, err := s.do("INFO")
		require.NoError(t, err)
		require.Regexp(t, want, infoField(info, name))
	}, waitTimeout, 5*time.Millisecond, "%s of server %s", name, s.name)
}

// backUp returns the path of a new backup outside of the server's directory.
func (s *server) backUp(t *testing.T) string {
	conn := mustDial(t, s.clientAddress)
	conn.timeout = waitTimeout
	path, err := conn.do("BACKUP")
	require.NoError(t, err)
	_, err = conn.do("BACKUP")
	require.ErrorContains(t, err, "move it away")
	moved := filepath.Join(t.TempDir(), "backup.db")
	require.NoError(t, os.Rename(path, moved))
	return moved
}

// restore starts a server that has lost its disk from a backup.
func (s *server) restore(t *testing.T, backup string) {
	require.NoError(t, os.Mkdir(s.dataDir(), 0o700))
	require.NoError(t, os.Rename(backup, s.dataFile()))
	s.args = append(s.args, "-restored")
	s.start(t)
	s.args = s.args[:len(s.args)-1]
}

// limitFileSize makes all writes of the server beyond an offset fail, like a full disk.
func (s *server) limitFileSize(t *testing.T, limit string) {
	out, err := exec.Command("prlimit", fmt.Sprint("--pid=", s.cmd.Process.Pid), "--fsize="+limit+":").CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestQuorumOperatorRestoresOneNode(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c")
	a, b := c.server("a"), c.server("b")
	a.doUntilSuccess(t, "SET", "deleted", "v")
	b.waitInfo(t, "keys", "31")
	backup := b.backUp(t)
	c.server("c").kill() // so that only a has the next writes after the restore
	a.doUntilSuccess(t, "DEL", "deleted")
	a.doUntilSuccess(t, "SET", "later", "v")

	b.loseDisk(t)
	c.server("c").start(t)
	b.restore(t, backup)
	b.waitReady(t)

	a.kill()
	requireKeys(b)
	require.Equal(t, "v", b.doUntilSuccess(t, "GET", "later"))
	require.Equal(t, "0", b.doUntilSuccess(t, "EXISTS", "deleted"))
}

// The backups have different ages, and c has none.
func TestQuorumOperatorRestoresAllNodes(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c")
	a, b := c.server("a"), c.server("b")
	older := a.backUp(t)
	b.doUntilSuccess(t, "SET", "between", "v")
	b.waitInfo(t, "keys", "31")
	newer := b.backUp(t)
	b.doUntilSuccess(t, "SET", "after", "v")
	for _, s := range c.servers {
		s.loseDisk(t)
	}

	a.restore(t, older)
	b.restore(t, newer)
	c.server("c").start(t)
	for _, s := range c.servers {
		s.waitReady(t)
		s.waitInfo(t, "keys", "31")
	}
	requireKeys(c.server("c"))
	require.Equal(t, "v", a.doUntilSuccess(t, "GET", "between"))
}

func TestQuorumOperatorReplacesEveryDisk(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c")
	for _, s := range c.servers {
		s.loseDisk(t)
		s.start(t)
		s.waitReady(t)
	}
	requireKeys(c.server("a"))
}

func TestQuorumOperatorReplacesAMachine(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c", "d")
	a, d := c.server("a"), c.server("d")
	c.server("b").loseDisk(t)
	require.Equal(t, "a,b,c,d", a.doUntilSuccess(t, "NODES", "ADD", "d"))
	require.Equal(t, "a,c,d", a.doUntilSuccess(t, "NODES", "REMOVE", "b"))
	require.Equal(t, 30, d.infoNumber(t, "keys"))
	a.kill()
	requireKeys(d)
}

func TestQuorumOperatorGrowsAndShrinks(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c", "d")
	a, d := c.server("a"), c.server("d")
	require.Equal(t, "a,b,c,d", a.doUntilSuccess(t, "NODES", "ADD", "d"))
	require.Positive(t, d.infoNumber(t, "keys"))
	require.Eventually(t, func() bool {
		copies := 0
		for _, s := range c.servers {
			copies += s.infoNumber(t, "keys")
		}
		return copies == 3*30
	}, waitTimeout, 10*time.Millisecond, "the old owners keep their copies")

	require.Equal(t, "b,c,d", d.doUntilSuccess(t, "NODES", "REMOVE", "a"))
	a.loseDisk(t)
	require.Equal(t, 30, d.infoNumber(t, "keys"))
	requireKeys(d)
}

// The disk of the joiner is too small for its keys, and then the joiner is killed.
func TestQuorumOperatorAbortsAChange(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c", "d")
	a, d := c.server("a"), c.server("d")
	for i := range 20 {
		a.doUntilSuccess(t, "SET", fmt.Sprint("large ", i), strings.Repeat("x", 50_000))
	}
	d.limitFileSize(t, "200000")
	a.waitInfo(t, "nodes_alive", "a,b,c,d")
	add := mustDial(t, a.clientAddress)
	_, err := fmt.Fprint(add, "NODES ADD d\r\n")
	require.NoError(t, err)
	d.waitInfoMatches(t, "error", "file too large")
	a.waitInfo(t, "moving_data", "true")
	d.kill()
	a.waitInfoMatches(t, "waiting_for", `\bd\b`)

	require.Equal(t, "a,b,c", a.doUntilSuccess(t, "NODES", "REMOVE", "d"))
	require.NoError(t, add.SetDeadline(time.Now().Add(waitTimeout)))
	_, err = add.readReply()
	require.ErrorContains(t, err, "ERR ")
	for _, s := range c.servers[:3] {
		s.waitInfo(t, "moving_data", "false")
		s.waitInfo(t, "keys", "50")
	}
	requireKeys(a)
}

func TestQuorumOperatorReturnsTheDisksAfterAnEmptyStart(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c")
	for _, s := range c.servers {
		s.kill()
		require.NoError(t, os.Rename(s.dataDir(), s.dataDir()+".real"))
	}
	c.restartAll()
	for _, s := range c.servers {
		s.waitReady(t)
	}
	returnDisk := func(s *server) {
		s.loseDisk(t)
		require.NoError(t, os.Rename(s.dataDir()+".real", s.dataDir()))
	}
	a := c.server("a")
	returnDisk(a)
	a.start(t)
	a.waitInfoMatches(t, "error", "cluster")
	require.Equal(t, 30, a.infoNumber(t, "keys"))

	returnDisk(c.server("b"))
	returnDisk(c.server("c"))
	c.restartAll()
	for _, s := range c.servers {
		s.waitReady(t)
	}
	requireKeys(a)
}

func TestQuorumOperatorFreesFullDisks(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c")
	a := c.server("a")
	for _, s := range c.servers {
		s.limitFileSize(t, "0")
	}
	_, err := a.do("SET", "later", "v")
	require.Error(t, err)
	a.waitInfo(t, "state", "degraded")
	a.waitInfoMatches(t, "error", "file too large")
	requireKeys(a)

	for _, s := range c.servers {
		s.limitFileSize(t, "unlimited")
	}
	a.doUntilSuccess(t, "SET", "later", "v")
	a.waitReady(t)
}

// Every file has another damage: in a value, in a key, and in a meta page.
func TestQuorumOperatorRestartsDamagedNodes(t *testing.T) {
	c, requireKeys := startFilledCluster(t, "a", "b", "c")
	c.server("a").doUntilSuccess(t, "SET", "k", "precious")
	for _, s := range c.servers {
		s.waitInfo(t, "keys", "31")
	}
	for i, damage := range []func([]byte) []byte{
		func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("precious"), []byte("prebious")) },
		func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("unused 17"), []byte("tnused 17")) },
		func(b []byte) []byte { b[40] ^= 1; return b },
	} {
		s := c.servers[i]
		s.kill()
		file, err := os.ReadFile(s.dataFile())
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(s.dataFile(), damage(file), 0o600))
	}
	c.restartAll()
	for _, s := range c.servers {
		s.waitReady(t)
		s.waitInfo(t, "keys", "31")
		s.waitInfo(t, "damaged_keys", "0")
	}
	require.Equal(t, 1, c.server("a").infoNumber(t, "healed"))
	require.Equal(t, "precious", c.server("a").doUntilSuccess(t, "GET", "k"))
	requireKeys(c.server("b"))
}
