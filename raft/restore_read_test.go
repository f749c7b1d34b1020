package raft_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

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
	simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a")
		command := strings.Repeat("x", 200_000)
		s.mustCommit("a", command)
		require.NoError(t, s.nodes["a"].Snapshot(t.Context()))
		s.crash("a")

		state := &recorder{}
		config := raft.Config{Transport: s.Join("a"), Storage: failingReadStorage{s.disks["a"], 100_000}, StateMachine: errorIgnoringMachine{state}}
		n, err := raft.Start(config)
		if err == nil {
			defer n.Close()
		}
		require.ErrorIs(t, err, errReadFailed)

		config.Storage = s.disks["a"]
		s.nodes["a"] = must(raft.Start(config))
		require.Equal(t, []string{command}, state.applied())
	})
}
