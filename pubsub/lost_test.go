package pubsub_test

import (
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/sim"
)

// withTwoFiles runs a test with a Log in /queue, whose topic "mail" has two files.
func withTwoFiles(t *testing.T, test func(t *testing.T, log *pubsub.Log, files *faultdisk.Disk, config pubsub.LogConfig)) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, config := w.T(), pubsub.LogConfig{Machine: w.Join("a")}
		log, err := pubsub.OpenLog("/queue", config)
		require.NoError(t, err)
		defer log.Close()
		for range 2 {
			_, err = log.Append(t.Context(), "mail", "", make([]byte, 20<<10))
			require.NoError(t, err)
		}
		require.NoError(t, spaceError(log))
		test(t, log, machine.Of(config.Machine).Disk.(interface{ Unwrap() *faultdisk.Disk }).Unwrap(), config)
	})
}

func spaceError(log *pubsub.Log) error {
	_, _, err := log.DiskSpace()
	return err
}

func TestTopicOpensAfterACopyHasReplacedItsNewestFile(t *testing.T) {
	withTwoFiles(t, func(t *testing.T, log *pubsub.Log, files *faultdisk.Disk, config pubsub.LogConfig) {
		const newest = "/queue/mail.messages/0000000000000002.wal"
		data, err := files.ReadFile(newest)
		require.NoError(t, err)
		files.RemoveAll(newest)
		files.WriteFile(newest, data)
		require.ErrorIs(t, spaceError(log), fs.ErrNotExist, "the copy would not get the next message")
		require.NoError(t, log.Close())
		log, err = pubsub.OpenLog("/queue", config)
		require.NoError(t, err)
		defer log.Close()
		_, err = log.Append(t.Context(), "mail", "", nil)
		require.NoError(t, err)
	})
}

func TestLostFileIsReportedUntilItsTopicIsDeleted(t *testing.T) {
	for _, name := range []string{"0000000000000001.wal", "0000000000000002.wal"} {
		withTwoFiles(t, func(t *testing.T, log *pubsub.Log, files *faultdisk.Disk, _ pubsub.LogConfig) {
			files.RemoveAll("/queue/mail.messages/" + name)
			require.ErrorIs(t, spaceError(log), fs.ErrNotExist)
			require.ErrorContains(t, spaceError(log), name)
			require.NoError(t, log.DeleteTopic(t.Context(), "mail"))
			require.NoError(t, spaceError(log))
			require.Empty(t, files.Files())
		})
	}
}

func TestLossIsStillReportedAfterANewTopicHasCreatedTheDirectory(t *testing.T) {
	withTwoFiles(t, func(t *testing.T, log *pubsub.Log, files *faultdisk.Disk, _ pubsub.LogConfig) {
		files.RemoveAll("/queue")
		_, err := log.Append(t.Context(), "other", "", nil)
		require.NoError(t, err)
		require.ErrorContains(t, spaceError(log), filepath.FromSlash("mail.messages/0000000000000001.wal was deleted"))
	})
}
