package raft_test

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

var errLostFiles = disk.Lost("data")

// A measuredStorage answers DiskSpace with an error, after a delay.
type measuredStorage struct {
	*raft.MemoryStorage
	delay time.Duration
	err   atomic.Pointer[error]
	calls atomic.Int64
}

func (s *measuredStorage) DiskSpace() (free, total uint64, err error) {
	s.calls.Add(1)
	time.Sleep(s.delay)
	if err := s.err.Load(); err != nil {
		return 0, 0, *err
	}
	return 1 << 30, 1 << 31, nil
}

func TestCanStopDoesNotCountOnLostFiles(t *testing.T) {
	for name, test := range map[string]struct {
		err     error
		delay   time.Duration
		healthy bool
	}{
		"lost files":            {err: errLostFiles},
		"lost files, slow disk": {err: errLostFiles, delay: 300 * time.Millisecond},
		"a missing folder":      {err: fs.ErrNotExist, healthy: true},
		"another error":         {err: errBadBlock, healthy: true},
		"unsupported":           {err: errors.ErrUnsupported, healthy: true},
		"unsupported, slow":     {err: errors.ErrUnsupported, delay: 300 * time.Millisecond, healthy: true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, noFaults, func(w *sim.World) {
				t, nodes := w.T(), map[string]*raft.Node{}
				storage := &measuredStorage{MemoryStorage: raft.NewMemoryStorage(), delay: test.delay}
				storages := map[string]raft.Storage{"a": raft.NewMemoryStorage(), "b": raft.NewMemoryStorage(), "c": storage}
				for _, name := range abc {
					nodes[name] = must(raft.Start(raft.Config{Transport: w.Join(name), Storage: storages[name], StateMachine: &recorder{}, Voters: abc}))
					defer nodes[name].Close()
				}
				require.NoError(t, nodes["c"].Ready(t.Context()))
				canStop := func() error {
					must(nodes["a"].Health(t.Context())) // a late answer counts for the next check
					time.Sleep(time.Second)
					return must(nodes["a"].Health(t.Context())).CanStop("b")
				}
				require.NoError(t, canStop())

				time.Sleep(time.Second)
				storage.err.Store(&test.err)
				if test.healthy {
					require.NoError(t, canStop())
				} else {
					require.ErrorContains(t, canStop(), `"c": the node may lose its data when it stops: `+test.err.Error())
				}
				must(nodes["c"].Propose(t.Context(), nil))

				time.Sleep(time.Second)
				storage.err.Store(nil)
				require.NoError(t, canStop())
			})
		})
	}
}

// startUnmeasured starts a node whose Storage answers DiskSpace with an error.
func startUnmeasured(w *sim.World, name string, err error, config raft.Config) *raft.Node {
	storage := &measuredStorage{MemoryStorage: raft.NewMemoryStorage()}
	storage.err.Store(&err)
	config.Transport, config.Storage = w.Join(name), storage
	return must(raft.Start(config))
}

// runUnmeasured runs f with the leader a and its state machine, in a group of nodes from startUnmeasured.
func runUnmeasured(t *testing.T, err error, f func(w *sim.World, leader *raft.Node, machine *recorder)) {
	sim.Run(t, noFaults, func(w *sim.World) {
		t, machine := w.T(), &recorder{}
		leader := startUnmeasured(w, "a", err, raft.Config{StateMachine: machine, Voters: abc})
		defer leader.Close()
		for _, name := range []string{"b", "c"} {
			defer startUnmeasured(w, name, err, raft.Config{StateMachine: &recorder{}, Voters: abc}).Close()
		}
		require.NoError(t, leader.Ready(t.Context()))
		time.Sleep(time.Second)
		require.NoError(t, leader.TransferLeadership(t.Context(), "a"))
		time.Sleep(time.Second)
		f(w, leader, machine)
	})
}

func TestLeaderThatHangsHandsOverAfterAFailedMeasurement(t *testing.T) {
	for _, err := range []error{errLostFiles, errBadBlock} {
		runUnmeasured(t, err, func(w *sim.World, leader *raft.Node, machine *recorder) {
			defer machine.block()()
			ctx, cancel := context.WithTimeout(w.T().Context(), 10*time.Second)
			defer cancel()
			_, _ = leader.Propose(ctx, nil)
			<-ctx.Done()
			require.Equal(w.T(), raft.Follower, leader.Status().Role, err)
		})
	}
}

func TestMembersChangeAfterAFailedMeasurement(t *testing.T) {
	runUnmeasured(t, errBadBlock, func(w *sim.World, leader *raft.Node, _ *recorder) {
		defer startUnmeasured(w, "d", errBadBlock, raft.Config{StateMachine: &recorder{}}).Close()
		ctx, cancel := context.WithTimeout(w.T().Context(), time.Minute)
		defer cancel()
		require.NoError(w.T(), leader.AddVoter(ctx, "d"))
		require.NoError(w.T(), leader.Remove(ctx, "c"))
	})
}

func TestHealthDoesNotWaitForLostFiles(t *testing.T) {
	runUnmeasured(t, errLostFiles, func(w *sim.World, leader *raft.Node, _ *recorder) {
		began := time.Now()
		health := must(leader.Health(w.T().Context()))
		require.Less(w.T(), time.Since(began), raft.DefaultElection/2)
		require.Negative(w.T(), health.FailureTolerance)
	})
}

func TestNodeChecksItsFilesOnlyAfterASaveOrAFailure(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		t, storage := w.T(), &measuredStorage{MemoryStorage: raft.NewMemoryStorage(), delay: time.Second}
		node := must(raft.Start(raft.Config{Transport: w.Join("a"), Storage: storage, StateMachine: &recorder{}, Voters: abc[:1]}))
		defer node.Close()
		for range 150 {
			must(node.Propose(t.Context(), nil))
			time.Sleep(time.Second)
		}
		time.Sleep(5 * time.Minute)
		require.EqualValues(t, 3, storage.calls.Load())

		storage.err.Store(&errLostFiles)
		must(node.Propose(t.Context(), nil))
		time.Sleep(5 * time.Second)
		require.ErrorIs(t, node.Status().StorageFailure, fs.ErrNotExist)
		storage.err.Store(nil)
		time.Sleep(65 * time.Second)
		require.NoError(t, node.Status().StorageFailure)
	})
}
