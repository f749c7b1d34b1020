package replicate_test

import (
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
)

// A hangingSnapshots is a storage whose snapshots begin when release is closed.
type hangingSnapshots struct {
	raft.Storage
	release chan struct{}
}

func (h hangingSnapshots) CreateSnapshot(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	<-h.release
	return h.Storage.CreateSnapshot(info)
}

func TestSnapshotThatNeverEndsIsReported(t *testing.T) {
	runSets(t, func(c sets) {
		storage := hangingSnapshots{raft.NewMemoryStorage(), make(chan struct{})}
		c.disks["a"], c.config.HistoryBytes = storage, 64<<10
		c.start("a")
		for _, element := range kilobytes(100) {
			c.add("a", "set", element)
			c.Wait()
		}
		early := c.nodes["a"].Status().Err
		c.sleep(2 * time.Minute)
		late := c.nodes["a"].Status().Err
		close(storage.release)
		c.Wait()
		c.NoError(early)
		c.ErrorContains(late, "a snapshot has made no progress")
		c.NoError(c.nodes["a"].Status().Err)
	})
}
