package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/pubsub"
)

func TestQueueIsBackedUpAndRestored(t *testing.T) {
	t.Chdir(t.TempDir())
	log := must(pubsub.OpenLog("live", pubsub.LogConfig{}))
	defer log.Close()
	must(log.Append(t.Context(), "orders", "", []byte("precious")))
	s := serve(t, newHandler(admin.Queue("jobs", log)))
	s.run(exitOK, "Saved .* in file. SHA-256", "backup", "file", "-part", "jobs")
	s.run(exitFailed, "live is not empty", "queue", "restore", "file", "live")
	s.run(exitOK, "from-file has the backup", "queue", "restore", "file", "from-file")

	backup := s.run(exitOK, "precious", "backup", "-", "-part", "jobs")
	s.typing(backup[:len(backup)-1]).run(exitFailed, "cut short", "queue", "restore", "-", "from-pipe")
	require.Empty(t, must(os.ReadDir("from-pipe")))
	s.typing(backup).run(exitOK, "", "queue", "restore", "-", "from-pipe")
	for _, dir := range []string{"from-file", "from-pipe"} {
		s.run(exitOK, "No damage", "queue", "verify", dir)
		restored := must(pubsub.OpenLog(dir, pubsub.LogConfig{}))
		require.EqualValues(t, 2, restored.Topics()[0].Next)
		require.NoError(t, restored.Close())
	}
	s.run(exitFailed, "does not begin like a backup of a Log", "queue", "restore", must(filepath.Glob("live/*/*.wal"))[0], "other")
	require.NoDirExists(t, "other")
}

func TestBackupOfADamagedQueuePointsToItsCause(t *testing.T) {
	t.Chdir(t.TempDir())
	log := must(pubsub.OpenLog("live", pubsub.LogConfig{}))
	defer log.Close()
	must(log.Append(t.Context(), "orders", "", []byte("precious")))
	s := serve(t, newHandler(admin.Queue("jobs", log)))
	s.run(exitOK, "Saved", "backup", "file", "-part", "jobs")
	older := must(os.ReadFile("file"))

	name := must(filepath.Glob("live/*/*.wal"))[0]
	require.NoError(t, os.WriteFile(name, bytes.Replace(must(os.ReadFile(name)), []byte("precious"), []byte("damaged!"), 1), 0o600))
	s.run(exitFailed, "broke off .* its log says why", "backup", "file", "-part", "jobs", "-yes")
	require.Equal(t, older, must(os.ReadFile("file")))
}
