package kv

import (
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

// These tests use the commands BACKUP and NODES of kv. Package operate has the procedures of
// docs/quorum-operations.md.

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
