package raft_test

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

var errBadBlock = errors.New("a block is damaged")

// A faultyStorage has faults that leave its log intact. A new snapshot ends the first three.
type faultyStorage struct {
	*raft.MemoryStorage
	failsOpen, failsRead, flipsBit, failsCreate, failsCompact atomic.Bool

	creates atomic.Int64
}

func (s *faultyStorage) CreateSnapshot(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	s.creates.Add(1)
	if s.failsCreate.Load() {
		return nil, errFull
	}
	s.failsOpen.Store(false)
	s.failsRead.Store(false)
	s.flipsBit.Store(false)
	return s.MemoryStorage.CreateSnapshot(info)
}

func (s *faultyStorage) OpenSnapshot() (raft.SnapshotReader, error) {
	if s.failsOpen.Load() {
		return nil, errBadBlock
	}
	r, err := s.MemoryStorage.OpenSnapshot()
	if s.failsRead.Load() {
		r = unreadableSnapshot{r}
	}
	if s.flipsBit.Load() {
		r = changedSnapshot{r}
	}
	return r, err
}

func (s *faultyStorage) Compact(index uint64) error {
	if s.failsCompact.Load() {
		return errFull
	}
	return s.MemoryStorage.Compact(index)
}

type unreadableSnapshot struct{ raft.SnapshotReader }

func (unreadableSnapshot) ReadAt([]byte, int64) (int, error) { return 0, errBadBlock }

// A changedSnapshot returns wrong data without an error.
type changedSnapshot struct{ raft.SnapshotReader }

func (s changedSnapshot) ReadAt(b []byte, offset int64) (int, error) {
	n, err := s.SnapshotReader.ReadAt(b, offset)
	b[0] ^= 1
	return n, err
}

// withFaultyStorage calls f with the only voter of a group, and a running node b.
func withFaultyStorage(t *testing.T, config raft.Config, f func(ctx context.Context, t *testing.T, a *raft.Node, disk *faultyStorage)) {
	sim.Run(t, noFaults, func(w *sim.World) {
		ctx, cancel := context.WithTimeout(w.T().Context(), 5*time.Minute)
		defer cancel()
		disk := &faultyStorage{MemoryStorage: raft.NewMemoryStorage()}
		config.Transport, config.Storage, config.StateMachine, config.Voters = w.Join("a"), disk, &recorder{}, abc[:1]
		a := must(raft.Start(config))
		defer a.Close()
		b := must(raft.Start(raft.Config{Transport: w.Join("b"), Storage: raft.NewMemoryStorage(), StateMachine: &recorder{}}))
		defer b.Close()
		must(a.Propose(ctx, []byte("x")))
		f(ctx, w.T(), a, disk)
	})
}

func TestLeaderReplacesASnapshotThatItCannotRead(t *testing.T) {
	for _, fault := range []string{"open", "read", "checksum"} {
		t.Run(fault, func(t *testing.T) {
			withFaultyStorage(t, raft.Config{DisableSnapshots: true}, func(ctx context.Context, t *testing.T, a *raft.Node, disk *faultyStorage) {
				require.NoError(t, a.Snapshot(ctx))
				disk.failsOpen.Store(fault == "open")
				disk.failsRead.Store(fault == "read")
				disk.flipsBit.Store(fault == "checksum")
				began := time.Now()
				require.NoError(t, a.AddVoter(ctx, "b"))
				require.Less(t, time.Since(began), 3*raft.DefaultElection)
				require.NoError(t, a.Status().SnapshotFailure)
				require.EqualValues(t, 2, disk.creates.Load())
			})
		})
	}
}

func TestUnreadableSnapshotOnAFullDiskIsReplacedAtIntervals(t *testing.T) {
	withFaultyStorage(t, raft.Config{}, func(ctx context.Context, t *testing.T, a *raft.Node, disk *faultyStorage) {
		require.NoError(t, a.Snapshot(ctx))
		disk.failsRead.Store(true)
		disk.failsCreate.Store(true)
		require.NoError(t, a.AddLearner(ctx, "b"))
		time.Sleep(25 * raft.DefaultElection)
		require.Error(t, a.Status().SnapshotFailure)
		require.EqualValues(t, 1+3, disk.creates.Load())
		disk.failsCreate.Store(false)
		require.NoError(t, a.AddVoter(ctx, "b"))
	})
}

func TestSnapshotFailureLastsAsLongAsItsCause(t *testing.T) {
	for _, fault := range []string{"create", "compact"} {
		t.Run(fault, func(t *testing.T) {
			withFaultyStorage(t, raft.Config{SnapshotEntries: 3}, func(ctx context.Context, t *testing.T, a *raft.Node, disk *faultyStorage) {
				disk.failsCreate.Store(fault == "create")
				disk.failsCompact.Store(fault == "compact")
				must(a.Propose(ctx, []byte("y")))
				for range 3 {
					time.Sleep(7 * raft.DefaultElection)
					require.ErrorIs(t, a.Status().SnapshotFailure, errFull)
				}
				require.Contains(t, string(must(json.Marshal(a.Status()))), errFull.Error())
				member := must(a.Health(ctx)).Members[0]
				require.Contains(t, member.SnapshotFailure, errFull.Error())
				require.Empty(t, member.Problem)

				disk.failsCreate.Store(false)
				disk.failsCompact.Store(false)
				time.Sleep(11 * raft.DefaultElection) // without another command
				require.NoError(t, a.Status().SnapshotFailure)
				require.EqualValues(t, 1, a.Stats().Snapshots)
			})
		})
	}
}

func TestFailedSnapshotIsNotRepeatedWithDisableSnapshots(t *testing.T) {
	withFaultyStorage(t, raft.Config{DisableSnapshots: true}, func(ctx context.Context, t *testing.T, a *raft.Node, disk *faultyStorage) {
		disk.failsCreate.Store(true)
		require.ErrorIs(t, a.Snapshot(ctx), errFull)
		time.Sleep(11 * raft.DefaultElection)
		require.NoError(t, a.Status().SnapshotFailure)
		require.EqualValues(t, 1, disk.creates.Load())
	})
}
