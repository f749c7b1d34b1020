package server_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// This file tests calls that wait while another one opens the session. verify/recovery tests that they
// recover from faults. Node c has no session, because only a has proposed a command.

// proposeSteadily proposes a command on c after each gap, and returns the error of each call.
func (s *site) proposeSteadily(calls int, gap, timeout time.Duration) []error {
	errs := make([]error, calls)
	node := s.servers["c"]
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() { _, errs[i] = node.Propose(s.within(timeout), nil) })
		time.Sleep(gap)
	}
	callers.Wait()
	return errs
}

func TestWriteWithALongTimeoutOpensTheSessionBesideShortOnes(t *testing.T) {
	simulate(t, 1, []string{"a", "b", "c"}, nil, func(t *testing.T, s *site) {
		for _, from := range s.voters {
			for _, to := range s.voters {
				if from != to {
					s.Link(from, to).Set(sim.Faults{Delay: sim.Constant(40 * time.Millisecond)})
				}
			}
		}
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			time.Sleep(215 * time.Millisecond)
			_, err := s.servers["c"].Propose(s.within(time.Second), nil)
			assert.NoError(t, err)
		})
		errs := s.proposeSteadily(75, 20*time.Millisecond, 50*time.Millisecond)
		require.ErrorIs(t, errs[0], context.DeadlineExceeded)
	})
}

func TestWriteThatOnlyWaitedForTheSessionIsDropped(t *testing.T) {
	simulate(t, 1, []string{"a", "b", "c"}, nil, func(t *testing.T, s *site) {
		s.crash("a")
		s.crash("b")
		for _, err := range s.proposeSteadily(40, 100*time.Millisecond, 2*time.Second) {
			require.ErrorIs(t, err, raft.ErrDropped)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, raft.ErrUncertain)
		}
	})
}
