package raft_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A hangingPart is a Storage and a DurableStateMachine, one of whose steps blocks until release is closed.
type hangingPart struct {
	*raft.MemoryStorage
	step    string
	release chan struct{}
	pause   time.Duration // after each part of the state
}

func (p *hangingPart) reach(step string) {
	if step == p.step {
		<-p.release
	}
}

func (p *hangingPart) Apply([]raft.Command) error    { p.reach("Apply"); return nil }
func (p *hangingPart) Restore(io.Reader) error       { p.reach("Restore"); return nil }
func (p *hangingPart) Checkpoint(uint64) error       { p.reach("Checkpoint"); return nil }
func (p *hangingPart) Applied() (uint64, error)      { return 0, nil }
func (p *hangingPart) Result(uint64) ([]byte, error) { return nil, raft.ErrResultDropped }

func (p *hangingPart) Snapshot() (func(io.Writer) error, error) {
	p.reach("Snapshot")
	return func(w io.Writer) error {
		p.reach("write")
		for range 5 {
			if _, err := w.Write(make([]byte, 128<<10)); err != nil {
				return err
			}
			time.Sleep(p.pause)
		}
		return nil
	}, nil
}

func (p *hangingPart) Compact(index uint64) error {
	p.reach("Compact")
	return p.MemoryStorage.Compact(index)
}

func (p *hangingPart) CreateSnapshot(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	p.reach("CreateSnapshot")
	w, err := p.MemoryStorage.CreateSnapshot(info)
	return hangingWriter{w, p}, err
}

type hangingWriter struct {
	raft.SnapshotWriter
	part *hangingPart
}

func (w hangingWriter) Commit() error {
	w.part.reach("Commit")
	return w.SnapshotWriter.Commit()
}

// startHanging starts a node in which a step hangs. The caller closes part.release and the node.
func startHanging(w *sim.World, name, step string, config raft.Config) (*raft.Node, *hangingPart) {
	part := &hangingPart{MemoryStorage: raft.NewMemoryStorage(), step: step, release: make(chan struct{})}
	config.Transport, config.Storage, config.StateMachine = w.Join(name), part, part
	return must(raft.Start(config)), part
}

// requireStall checks that a stall is reported after a minute, and only until the work goes on.
func requireStall(t *testing.T, node *raft.Node, part *hangingPart, want string) {
	time.Sleep(50 * time.Second)
	early := node.Status().SnapshotFailure
	time.Sleep(20 * time.Second)
	late := node.Status().SnapshotFailure
	close(part.release)
	require.NoError(t, early, part.step)
	require.ErrorContains(t, late, want+" has made no progress for 1m", part.step)
	time.Sleep(time.Second)
	require.NoError(t, node.Status().SnapshotFailure, part.step)
}

func TestSnapshotThatHangsIsAFailure(t *testing.T) {
	for step, want := range map[string]string{
		"Snapshot": "writing a snapshot", "CreateSnapshot": "writing a snapshot", "write": "writing a snapshot", "Commit": "writing a snapshot",
		"Checkpoint": "the checkpoint of the state machine", "Compact": "compacting the log",
	} {
		sim.Run(t, noFaults, func(w *sim.World) {
			a, part := startHanging(w, "a", step, raft.Config{Voters: abc[:1]})
			defer a.Close()
			must(a.Propose(w.T().Context(), nil))
			go func() { _ = a.Snapshot(w.T().Context()) }()
			requireStall(w.T(), a, part, want)
		})
	}
}

func TestSlowSnapshotThatMakesProgressIsNoFailure(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		a, part := startHanging(w, "a", "", raft.Config{Voters: abc[:1]})
		defer a.Close()
		part.pause = 50 * time.Second
		must(a.Propose(w.T().Context(), nil))
		go func() { _ = a.Snapshot(w.T().Context()) }()
		for a.Stats().Snapshots == 0 {
			require.NoError(w.T(), a.Status().SnapshotFailure)
			time.Sleep(time.Second)
		}
		require.Greater(w.T(), w.Elapsed(), 4*time.Minute)
	})
}

// withHangingLearner calls f when a learner begins to copy the snapshot of its leader.
func withHangingLearner(t *testing.T, step string, f func(t *testing.T, b *raft.Node, part *hangingPart)) {
	sim.Run(t, noFaults, func(w *sim.World) {
		t := w.T()
		a, _ := startHanging(w, "a", "", raft.Config{Voters: abc[:1]})
		defer a.Close()
		b, part := startHanging(w, "b", step, raft.Config{})
		defer b.Close()
		must(a.Propose(t.Context(), nil))
		require.NoError(t, a.Snapshot(t.Context()))
		require.NoError(t, a.Reconfigure(t.Context(), raft.Membership{Voters: abc[:1], Learners: []string{"b"}}))
		f(t, b, part)
	})
}

func TestCopyOfASnapshotThatHangsIsAFailure(t *testing.T) {
	for _, step := range []string{"CreateSnapshot", "Commit"} {
		withHangingLearner(t, step, func(t *testing.T, b *raft.Node, part *hangingPart) {
			requireStall(t, b, part, "copying a snapshot from the leader")
		})
	}
}

func TestRestoreThatHangsIsAReasonToBeBehind(t *testing.T) {
	withHangingLearner(t, "Restore", func(t *testing.T, b *raft.Node, part *hangingPart) {
		defer close(part.release)
		time.Sleep(70 * time.Second)
		require.Contains(t, b.Status().BehindReason, "a snapshot has waited 1m")
	})
}

func TestCloseSaysWhatItWaitsFor(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		var logged bytes.Buffer
		a, part := startHanging(w, "a", "Apply", raft.Config{Voters: abc[:1], Logger: slog.New(slog.NewTextHandler(&logged, nil))})
		ctx, cancel := context.WithTimeout(w.T().Context(), 5*time.Second)
		defer cancel()
		_, err := a.Propose(ctx, nil)
		require.Error(w.T(), err)
		time.AfterFunc(12*time.Second, func() { close(part.release) })
		require.NoError(w.T(), a.Close())
		require.Regexp(w.T(), `(?s)Close is still waiting" for="the state machine, which .* waited=5s.* waited=10s`, logged.String())
	})
}
