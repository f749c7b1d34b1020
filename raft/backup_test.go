package raft_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// A new group starts from a backup. It knows the sessions of the old group.
func TestBackupAndRestore(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc, KeepEntries: 1}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		session, err := s.nodes["a"].NewSession(ctx)
		require.NoError(t, err)
		id := raft.CommandID{Session: session.ID(), Seq: 1, Lowest: 1}
		_, err = s.nodes["a"].ProposeOnce(ctx, id, []byte("once"))
		require.NoError(t, err)
		s.proposeMany(0, 100, 10)
		want := s.waitForAll()
		follower := s.others(s.leader())[0]
		for _, name := range abc {
			if name != follower {
				s.crash(name)
				delete(s.nodes, name)
			}
		}
		var written bytes.Buffer
		require.NoError(t, s.nodes[follower].Backup(ctx, &written), "without a leader")
		require.Less(t, s.nodes[follower].Status().Last-s.nodes[follower].Status().First, uint64(2), "the log is short now")
		s.crash(follower)
		delete(s.nodes, follower)

		s.config.Voters = []string{"d", "e", "f"}
		for _, name := range s.config.Voters {
			s.config.Backup = bytes.NewReader(written.Bytes())
			s.start(name)
		}
		_, err = s.nodes["e"].ProposeOnce(ctx, id, []byte("once"))
		require.NoError(t, err)
		_, err = s.nodes["e"].Propose(ctx, []byte("new"))
		require.NoError(t, err)
		require.Equal(t, append(want, "new"), s.waitForAll())
		require.Greater(t, s.nodes["e"].Status().Last, uint64(1e12), "the old group may have used more indexes")
		s.crash("d")
		s.config.Backup = bytes.NewReader(nil) // ignored, because the storage is not empty
		s.restart("d")
		require.Len(t, s.waitForAll(), 102)
	})
}

// Start refuses a damaged backup, and the storage stays empty.
func TestRestoreOfADamagedBackup(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a")
		s.proposeMany(0, 10, 10)
		var backup bytes.Buffer
		require.NoError(t, s.nodes["a"].Backup(context.Background(), &backup))
		config := raft.Config{Transport: s.Join("b"), Storage: raft.NewMemoryStorage(), StateMachine: &recorder{}, Voters: []string{"b"}}
		restore := func(content []byte) error {
			config.Backup = bytes.NewReader(content)
			n, err := raft.Start(config)
			if err == nil {
				s.nodes["b"] = n
			}
			return err
		}
		good := backup.Bytes()
		for i := range good {
			damaged := bytes.Clone(good)
			damaged[i] ^= 0x10
			require.ErrorContains(t, restore(damaged), "backup", "byte %d", i)
			require.ErrorContains(t, restore(good[:i]), "backup", "%d bytes", i)
		}
		config.Voters = nil
		require.ErrorIs(t, restore(good), raft.ErrInvalid)
		config.Voters = []string{"b"}
		require.NoError(t, restore(good))
	})
}

// A failingWriter returns an error after some bytes.
type failingWriter struct{ left int }

var errFull = errors.New("no space left")

func (w *failingWriter) Write(b []byte) (int, error) {
	if w.left -= len(b); w.left < 0 {
		return 0, errFull
	}
	return len(b), nil
}

// Snapshot and Backup return the reason if they fail, and the node continues.
func TestBackupErrors(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
		ctx := context.Background()
		s.start("a")
		a := s.nodes["a"]
		require.ErrorIs(t, a.Snapshot(ctx), raft.ErrNoSnapshot)
		s.proposeMany(0, 10, 1000)
		require.ErrorIs(t, a.Backup(ctx, &failingWriter{}), errFull)
		require.ErrorIs(t, a.Backup(ctx, &failingWriter{left: 2000}), errFull)
		ended, cancel := context.WithCancel(ctx)
		cancel()
		require.ErrorIs(t, a.Backup(ended, io.Discard), context.Canceled)
		require.NoError(t, a.Backup(ctx, io.Discard))

		n, err := raft.Start(raft.Config{Transport: s.Join("b"), Storage: raft.NewMemoryStorage(), StateMachine: &noSnapshot{}, Voters: []string{"b"}})
		require.NoError(t, err)
		s.nodes["b"] = n
		require.NoError(t, n.Barrier(ctx))
		require.ErrorIs(t, n.Snapshot(ctx), errNoState)

		require.NoError(t, a.Close())
		require.ErrorIs(t, a.Snapshot(ctx), raft.ErrClosed)
		require.ErrorIs(t, a.Backup(ctx, io.Discard), raft.ErrClosed)
	})
}

// Snapshots that are requested while commands arrive contain all earlier commands.
func TestSnapshotOnDemandWhileProposing(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		leader := s.leader()
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.proposeMany(0, 1000, 100)
		}()
		for range 50 {
			applied := leader.Status().Applied
			if applied == 0 {
				s.pass(time.Millisecond)
				continue
			}
			require.NoError(t, leader.Snapshot(ctx))
			r, err := s.disks[leader.Status().Node].OpenSnapshot()
			require.NoError(t, err)
			require.GreaterOrEqual(t, r.Info().Index, applied)
		}
		<-done
		require.Len(t, s.waitForAll(), 1000)
	})
}

func TestRestoreRefusesASecondBackup(t *testing.T) {
	var file bytes.Buffer
	simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a")
		must(s.leader().Propose(t.Context(), []byte("x")))
		require.NoError(t, s.leader().Backup(t.Context(), &file))
	})
	backup := file.Bytes()
	for name, test := range map[string]struct {
		rest io.Reader
		want string
	}{
		"padding":         {bytes.NewReader(make([]byte, 10240)), ""},
		"second backup":   {bytes.NewReader(backup), "another backup follows"},
		"one after 4 KiB": {bytes.NewReader(append(make([]byte, 4096), backup...)), "another backup follows"},
		"failed read":     {iotest.ErrReader(io.ErrClosedPipe), io.ErrClosedPipe.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			storage := raft.NewMemoryStorage()
			err := raft.Restore(storage, raft.Identity{Node: "a"}, raft.Membership{Voters: []string{"a"}}, io.MultiReader(bytes.NewReader(backup), test.rest))
			if test.want == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, test.want)
			require.Zero(t, must(storage.Load()).Snapshot.Index)
		})
	}
}
