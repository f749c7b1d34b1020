package raft_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A delayedSnapshot is a recorder that calls a function before it writes a snapshot.
type delayedSnapshot struct {
	recorder
	before func(ctx context.Context) error
	ctx    context.Context
	calls  int
}

func (d *delayedSnapshot) Snapshot() (func(io.Writer) error, error) {
	d.calls++
	write, err := d.recorder.Snapshot()
	return func(w io.Writer) error {
		if err := d.before(d.ctx); err != nil {
			return err
		}
		return write(w)
	}, err
}

func TestOnlyVoterTakesASnapshotForNewNodes(t *testing.T) {
	delay := func(d time.Duration) func(context.Context) error {
		return func(ctx context.Context) error {
			select {
			case <-time.After(d):
			case <-ctx.Done():
			}
			return nil
		}
	}
	for name, test := range map[string]struct {
		before    func(context.Context) error
		disabled  bool
		timeouts  []time.Duration // of the calls; only the last one succeeds
		snapshots int
		copied    bool
	}{
		"fast":               {before: delay(0), timeouts: []time.Duration{5 * time.Second}, snapshots: 1, copied: true},
		"slow":               {before: delay(20 * time.Second), timeouts: []time.Duration{time.Minute}, snapshots: 1, copied: true},
		"slower than a call": {before: delay(2 * time.Second), timeouts: []time.Duration{time.Second, time.Minute}, snapshots: 1, copied: true},
		"hanging":            {before: delay(time.Hour), timeouts: []time.Duration{5 * time.Second}, snapshots: 1},
		"refused":            {before: func(context.Context) error { return errNoState }, timeouts: []time.Duration{time.Second}, snapshots: 1},
		"disabled":           {disabled: true, timeouts: []time.Duration{time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			sim.Run(t, noFaults, func(w *sim.World) {
				t := w.T()
				running, end := context.WithCancel(t.Context())
				filled := &delayedSnapshot{recorder: recorder{commands: []string{"earlier"}, indices: []uint64{0}}, before: test.before, ctx: running}
				a := must(raft.Start(raft.Config{
					Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: filled, Voters: abc[:1],
					DisableSnapshots: test.disabled, Logger: logTo(&log),
				}))
				defer a.Close()
				defer end()
				copied := &recorder{}
				b := must(raft.Start(raft.Config{Transport: w.Join("b"), Storage: raft.NewMemoryStorage(), StateMachine: copied}))
				defer b.Close()
				must(a.Propose(running, []byte("later")))

				for i, limit := range test.timeouts {
					ctx, cancel := context.WithTimeout(running, limit)
					err := a.AddVoter(ctx, "b")
					cancel()
					require.Equal(t, i == len(test.timeouts)-1, err == nil, "%v", err)
				}
				require.NoError(t, b.Barrier(running))
				want := []string{"later"}
				if test.copied {
					want = []string{"earlier", "later"}
				}
				require.Equal(t, want, copied.applied())
				time.Sleep(15 * time.Second) // a failed snapshot would be repeated by now
				require.NoError(t, a.Status().SnapshotFailure)
				require.Equal(t, test.snapshots, filled.calls)
			})
			require.Equal(t, !test.copied && !test.disabled, bytes.Contains(log.Bytes(), []byte("added without a snapshot")))
		})
	}
}
