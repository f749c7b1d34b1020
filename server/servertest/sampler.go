package servertest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"time"

	"github.com/parley-go/parley/internal/testkit/statecheck"
	"github.com/parley-go/parley/raft"
)

const (
	maxSampleTime = time.Second      // for which a sample delays Apply
	maxSampleWait = 10 * time.Second // for which an abandoned sample delays Snapshot and Restore
)

var errSlowSample = errors.New("the snapshot is not written in time")

// A sampler takes the snapshots that the test adds. It takes them while the node waits for Apply or
// Restore, but the function that writes one may itself wait for Apply, for example in Barrier. So the
// sampler abandons a function that takes too long.
type sampler struct {
	machine   raft.StateMachine
	checker   *checker
	abandoned <-chan struct{} // is closed when such a function has returned; may be nil
}

// Snapshot implements statecheck.Snapshotter.
func (s *sampler) Snapshot() (func(io.Writer) error, error) {
	write, err := s.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	return func(w io.Writer) error { return s.writeInTime(write, w) }, nil
}

func (s *sampler) writeInTime(write func(io.Writer) error, w io.Writer) error {
	var state bytes.Buffer // an abandoned function must not reach w
	var err error
	var panicked string
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if cause := recover(); cause != nil {
				panicked = fmt.Sprintf("%v\n%s", cause, debug.Stack())
			}
		}()
		err = statecheck.WriteBuffered(write, &state)
	}()
	if !closesWithin(done, maxSampleTime) {
		s.abandoned = done
		s.checker.noteSlowSnapshot()
		return errSlowSample
	}
	if panicked != "" {
		panic(panicked) // the caller can name the commands
	}
	if err != nil {
		return err
	}
	_, err = state.WriteTo(w)
	return err
}

// awaitAbandoned waits for an abandoned function, because a machine may allow only one open snapshot.
func (s *sampler) awaitAbandoned() {
	if s.abandoned != nil {
		closesWithin(s.abandoned, maxSampleWait)
		s.abandoned = nil
	}
}

func closesWithin(done <-chan struct{}, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}
