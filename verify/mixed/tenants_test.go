//go:build !at_1a522a3

package mixed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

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

func needReleaseWithoutTenants(t *testing.T) {
	if *released == "" {
		t.Skip("needs the flag -released-replica")
	}
	if runReleasedLog(t, "knows-tenants", "") == "true\n" {
		t.Skip("needs a release without Group.TenantSeparator")
	}
}

// The backlog of fillLines.
const large, small = 20, 3

// fillLines appends the backlogs of two tenants, and settles the first message.
func fillLines(t *testing.T, log *pubsub.Log) {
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

// useWithoutTenants gives a topic a group with a journal of the old version.
func useWithoutTenants(t *testing.T, log *pubsub.Log, topic string) {
	_, err := log.Append(t.Context(), topic, "early/1", nil)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err = log.Consume(ctx, topic, pubsub.Group{Name: send, Grace: time.Minute}, func(context.Context, pubsub.Message) error {
		cancel()
		return nil
	})
	require.ErrorIs(t, err, context.Canceled)
}

func saveBackup(t *testing.T, log *pubsub.Log) (path string) {
	var backup bytes.Buffer
	require.NoError(t, log.Backup(t.Context(), &backup))
	path = filepath.Join(t.TempDir(), "backup")
	require.NoError(t, os.WriteFile(path, backup.Bytes(), 0o600))
	return path
}

// readFiles returns the bytes of each file in dir. It has the directories too, without bytes.
func readFiles(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if files[path] = ""; err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		files[path] = string(data)
		return err
	}))
	return files
}

// requireOnlyEmptyRecords allows what OpenLog does to each store that it opens before it meets the newer
// journal: it adds an empty record, and another one when it closes the store again.
func requireOnlyEmptyRecords(t *testing.T, before, after map[string]string) {
	const twoEmptyRecords = 64 // the most bytes
	require.Equal(t, slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
	for path := range before {
		if strings.HasPrefix(path, hooks+".messages/"+send+".journal") {
			require.True(t, before[path] == after[path], "%s has changed", path)
		}
		added, isKept := strings.CutPrefix(strings.TrimRight(after[path], "\x00"), strings.TrimRight(before[path], "\x00"))
		require.True(t, isKept, "written bytes of %s have changed", path)
		require.LessOrEqual(t, len(added), twoEmptyRecords, path)
	}
}

func TestReleaseCallsADirectoryWithTenantsNewer(t *testing.T) {
	needReleaseWithoutTenants(t)
	for name, fill := range map[string]func(*testing.T, *pubsub.Log){
		"new group": fillLines,
		"existing group": func(t *testing.T, log *pubsub.Log) {
			useWithoutTenants(t, log, hooks)
			fillLines(t, log)
		},
		"drained without the separator": func(t *testing.T, log *pubsub.Log) {
			fillLines(t, log)
			consume(t, log, pubsub.Group{}, large+small)
		},
	} {
		t.Run(name, func(t *testing.T) {
			closed, killed := t.TempDir(), t.TempDir()
			log := openLog(t, closed)
			useWithoutTenants(t, log, "audit") // the release meets this topic first
			fill(t, log)
			want := status(t, log)
			require.NoError(t, os.CopyFS(killed, os.DirFS(closed))) // the Log is idle
			require.NoError(t, log.Close())
			for state, dir := range map[string]string{"closed": closed, "killed": killed} {
				t.Run(state, func(t *testing.T) {
					before := readFiles(t, dir)
					for _, function := range []string{"VerifyLog", "RepairLog"} {
						runReleasedLog(t, function, dir)
						require.True(t, maps.Equal(before, readFiles(t, dir)), "%s has changed a file", function)
					}
					runReleasedLog(t, "OpenLog", dir)
					requireOnlyEmptyRecords(t, before, readFiles(t, dir))
					damage, err := pubsub.VerifyLog(t.Context(), dir)
					require.NoError(t, err)
					require.Empty(t, damage)
					got := status(t, openLog(t, dir))
					got.Consumers = want.Consumers
					require.Equal(t, want, got)
				})
			}
		})
	}
}

func TestReleaseCallsABackupWithTenantsNewer(t *testing.T) {
	needReleaseWithoutTenants(t)
	log := openLog(t, t.TempDir())
	fillLines(t, log)
	backup := saveBackup(t, log)
	dir := filepath.Dir(backup)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "restored"), 0o700))
	before := readFiles(t, dir)
	runReleasedLog(t, "RestoreLog", backup)
	require.Equal(t, before, readFiles(t, dir))
}

func TestReleasedClientWorksInAGroupWithLines(t *testing.T) {
	needReleaseWithoutTenants(t)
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

func TestClientOfAReleasedServer(t *testing.T) {
	needReleaseWithoutTenants(t)
	client := serveReleasedLog(t, t.TempDir())
	_, err := client.AppendBatch(t.Context(), hooks, []pubsub.Record{{Key: "a/1"}, {Key: "a/2"}, {Key: "b/1"}})
	require.NoError(t, err)
	consume(t, client, pubsub.Group{}, 1)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err = client.Consume(ctx, hooks, pubsub.Group{Name: send, TenantSeparator: "/"}, func(context.Context, pubsub.Message) error {
		t.Error("the server has ignored the separator")
		return nil
	})
	require.ErrorIs(t, err, pubsub.ErrNewerFormat)
	require.ErrorContains(t, err, "upgrade it first")

	s := status(t, client)
	require.Equal(t, 2, s.Waiting)
	require.Zero(t, s.HotTenantWaiting)
	_, err = client.Status(ctx, hooks, "other")
	require.ErrorIs(t, err, pubsub.ErrNotFound)
}

func TestWayBackFromTenants(t *testing.T) {
	needReleaseWithoutTenants(t)
	log := openLog(t, t.TempDir())
	fillLines(t, log)
	consume(t, log, pubsub.Group{}, large+small)
	late, err := log.Append(t.Context(), hooks, "late/1", nil)
	require.NoError(t, err)
	backup := saveBackup(t, log)

	runReleasedLog(t, "restore", backup)
	client := serveReleasedLog(t, filepath.Join(filepath.Dir(backup), "restored"))
	stored := 0
	for _, err := range client.Read(t.Context(), hooks, pubsub.Oldest) {
		require.NoError(t, err)
		stored++
	}
	require.EqualValues(t, late, stored)
	require.Equal(t, late, consume(t, client, pubsub.Group{}, 1)[0].Offset)
	require.Zero(t, status(t, client).Unsettled())
}
