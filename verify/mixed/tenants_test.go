package mixed

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

var withTenants = pubsub.Group{TenantSeparator: "/"}

func releasedLog(t *testing.T, action, place string) *exec.Cmd {
	return exec.CommandContext(t.Context(), *released, "-test.run=^TestLogProcess$", "-log-action", action, "-log-place", place)
}

// runReleasedLog returns what an action of TestLogProcess prints.
func runReleasedLog(t *testing.T, action, place string) string {
	output, err := releasedLog(t, action, place).CombinedOutput()
	require.NoError(t, err, "%s", output)
	return strings.TrimSuffix(string(output), "PASS\n")
}

// serveReleasedLog returns a client of the checkout for a server of the release.
func serveReleasedLog(t *testing.T, dir string) *pubsub.Client {
	process := releasedLog(t, "serve", dir)
	process.Cancel, process.Stderr = nil, os.Stderr // the end of its input stops it
	stdin, err := process.StdinPipe()
	require.NoError(t, err)
	stdout, err := process.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, process.Start())
	t.Cleanup(func() {
		require.NoError(t, stdin.Close())
		output, err := io.ReadAll(stdout)
		require.NoError(t, errors.Join(err, process.Wait()), "%s", output)
	})
	var address string
	_, err = fmt.Fscanln(stdout, &address)
	require.NoError(t, err)
	return connectToLog(t, address)
}

func needRelease(t *testing.T) {
	if *released == "" {
		t.Skip("needs the flag -released-replica")
	}
}

// The backlog of fillLines.
const large, small = 20, 3

// fillLines appends the backlogs of two tenants, and settles the first message.
func fillLines(t *testing.T, log broker) {
	var batch []pubsub.Record
	for i := range 1 + large {
		batch = append(batch, pubsub.Record{Key: fmt.Sprint("large/", i%3)})
	}
	for range small {
		batch = append(batch, pubsub.Record{Key: "small/1"})
	}
	_, err := log.AppendBatch(t.Context(), hooks, batch)
	require.NoError(t, err)
	consume(t, log, withTenants, 1)
	s := status(t, log)
	require.Equal(t, "large", s.HotTenant)
	require.Equal(t, large, s.HotTenantWaiting)
}

func saveBackup(t *testing.T, log *pubsub.Log) (path string) {
	var backup bytes.Buffer
	require.NoError(t, log.Backup(t.Context(), &backup))
	path = filepath.Join(t.TempDir(), "backup")
	require.NoError(t, os.WriteFile(path, backup.Bytes(), 0o600))
	return path
}

// drainLines requires the backlog of fillLines, in which the small tenant gets its turns.
func drainLines(t *testing.T, log broker) {
	require.Equal(t, large, status(t, log).HotTenantWaiting)
	messages := consume(t, log, withTenants, large+small)
	for _, m := range messages[2*small:] {
		require.NotEqual(t, "small/1", m.Key, "the small tenant waits for the large one")
	}
	require.Zero(t, status(t, log).Unsettled())
}

func TestReleaseOpensADirectoryWithLines(t *testing.T) {
	needRelease(t)
	dir := t.TempDir()
	log := openLog(t, dir)
	fillLines(t, log)
	require.NoError(t, log.Close())
	drainLines(t, serveReleasedLog(t, dir))
}

func TestReleaseRestoresABackupWithLines(t *testing.T) {
	needRelease(t)
	log := openLog(t, t.TempDir())
	fillLines(t, log)
	backup := saveBackup(t, log)
	runReleasedLog(t, "restore", backup)
	drainLines(t, serveReleasedLog(t, filepath.Join(filepath.Dir(backup), "restored")))
}

func TestReleasedClientWorksInAGroupWithLines(t *testing.T) {
	needRelease(t)
	log := openLog(t, t.TempDir())
	fillLines(t, log)
	newest, count := map[string]int{}, 0
	for line := range strings.Lines(runReleasedLog(t, "work", serveLog(t, log))) {
		var key string
		var offset int
		_, err := fmt.Sscan(line, &key, &offset)
		require.NoError(t, err, line)
		require.Greater(t, offset, newest[key], "the order of key %s", key)
		newest[key] = offset
		if count++; key == "small/1" {
			require.Less(t, count, large, "the small tenant waits for the large one")
		}
	}
	require.Equal(t, large+small+1, count, "the client appends one message")
	require.Zero(t, status(t, log).Unsettled())
}

func TestReleasedServerGivesTurnsToTheTenantsOfAClient(t *testing.T) {
	needRelease(t)
	client := serveReleasedLog(t, t.TempDir())
	fillLines(t, client)
	drainLines(t, client)
	_, err := client.Status(t.Context(), hooks, "other")
	require.ErrorIs(t, err, pubsub.ErrNotFound)
}
