package pbft

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
)

var errReadFailed = errors.New("the read has failed")

// A failingReadStorage fails the first read of a snapshot that includes an offset.
type failingReadStorage struct {
	raft.Storage
	offset int64
}

func (s failingReadStorage) OpenSnapshot() (raft.SnapshotReader, error) {
	r, err := s.Storage.OpenSnapshot()
	return &onceFailingReader{SnapshotReader: r, offset: s.offset}, err
}

type onceFailingReader struct {
	raft.SnapshotReader
	offset int64
	failed bool
}

func (r *onceFailingReader) ReadAt(p []byte, at int64) (int, error) {
	if !r.failed && at <= r.offset && r.offset < at+int64(len(p)) {
		r.failed = true
		return 0, errReadFailed
	}
	return r.SnapshotReader.ReadAt(p, at)
}

// An errorIgnoringMachine takes a failed read for the end, like a loop that forgets Scanner.Err.
type errorIgnoringMachine struct{ raft.StateMachine }

func (m errorIgnoringMachine) Restore(r io.Reader) error {
	_ = m.StateMachine.Restore(r)
	return nil
}

func TestIgnoredReadErrorFailsTheRestore(t *testing.T) {
	simulate(t, setup{checkpoints: 4}, func(c *cluster) {
		c.propose(6, "x")
		c.pass(time.Second)
		c.NotZero(c.nodes["d"].Status().Checkpoint)
		c.crash("d")

		state := &text{}
		config := Config{
			Group: c.group, Key: keyOf("d"), Transport: c.Join("d"), CheckpointBatches: c.checkpoints,
			Storage: failingReadStorage{c.disks["d"], 0}, StateMachine: errorIgnoringMachine{state},
		}
		n, err := Start(config)
		if err == nil {
			defer n.Close()
		}
		c.ErrorIs(err, errReadFailed)

		config.Storage = c.disks["d"]
		n, err = Start(config)
		c.NoError(err)
		defer n.Close()
		c.NoError(n.Ready(c.within(time.Minute)))
		c.Equal("xxxxxx", state.String())
	})
}
