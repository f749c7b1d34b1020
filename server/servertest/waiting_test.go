package servertest_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// A waitingSet calls wait before it writes a snapshot. It allows only one open snapshot.
type waitingSet struct {
	*keySet
	wait func(*server.Server)

	server     atomic.Pointer[server.Server]
	open       atomic.Bool
	overlapped atomic.Bool
}

func (s *waitingSet) Snapshot() (func(io.Writer) error, error) {
	if s.open.Swap(true) {
		s.overlapped.Store(true)
	}
	write, err := s.keySet.Snapshot()
	return func(w io.Writer) error {
		defer s.open.Store(false)
		if started := s.server.Load(); started != nil {
			s.wait(started)
		}
		return write(w)
	}, err
}

func (s *waitingSet) check() error {
	if s.overlapped.Load() {
		return errors.New("two snapshots were open")
	}
	return nil
}

func startWaiting(wait func(*server.Server)) func(server.Config) (servertest.Node, error) {
	return func(config server.Config) (servertest.Node, error) {
		state := &waitingSet{keySet: newKeySet(), wait: wait}
		node, err := startWith(config, state)
		state.server.Store(node.Server)
		node.Check = state.check
		return withKeys(node, state.keySet), err
	}
}

func waitForApply(s *server.Server) {
	_ = s.Node.Barrier(context.Background()) // the snapshot is good without it
}

// endEarly ends a run with the error "enough" when the first node has run for this long.
func endEarly(limit time.Duration, start func(server.Config) (servertest.Node, error)) func(server.Config) (servertest.Node, error) {
	return func(config server.Config) (servertest.Node, error) {
		node, err := start(config)
		began, check := time.Now(), node.Check
		node.Check = func() error {
			if time.Since(began) > limit {
				return errors.New("enough")
			}
			return check()
		}
		return node, err
	}
}

func TestSnapshotMayWaitForApply(t *testing.T) {
	failure := servertest.Failure(t, 1, endEarly(8*time.Second, startWaiting(waitForApply)))
	require.Regexp(t, `Check fails on n\d after command \d+: enough`, failure)
}

func TestAbandonedSampleEndsBeforeTheNextSnapshot(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	slow := startWaiting(func(*server.Server) { time.Sleep(5 * time.Second) })
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		failure := servertest.Failure(t, seed, endEarly(12*time.Second, func(config server.Config) (servertest.Node, error) {
			config.Raft.SnapshotEntries = 5
			return slow(config)
		}))
		require.Regexp(t, `Check fails on n\d after command \d+: enough`, failure)
	})
}

func TestPanicInASampleIsReported(t *testing.T) {
	failure := servertest.Failure(t, 1, startWaiting(func(*server.Server) { panic("no encoder") }))
	require.Contains(t, failure, "breaks invariant 9: the state machine does not panic")
	require.Contains(t, failure, "the state machine panics: no encoder")
}

// An unflushedKeySet relies on the node to flush the buffer that bufio.NewWriter reuses.
type unflushedKeySet struct{ *keySet }

func (s unflushedKeySet) Snapshot() (func(io.Writer) error, error) {
	write, err := s.keySet.Snapshot()
	return func(w io.Writer) error { return write(bufio.NewWriter(w)) }, err
}

func TestSnapshotNeedsNoFlush(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	servertest.Run(t, 1, func(config server.Config) (servertest.Node, error) {
		keys := newKeySet()
		node, err := startWith(config, unflushedKeySet{keys})
		return withKeys(node, keys), err
	})
}
