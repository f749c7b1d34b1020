package raft_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func TestProposalsOnAFailedNodeNameTheCause(t *testing.T) {
	cause := errors.New("no such key")
	for name, fail := range map[string]func(*simulatedGroup){
		"state machine": func(s *simulatedGroup) { s.states["a"].failWith(cause) },
		"storage":       func(s *simulatedGroup) { s.disks["a"].failWith(cause) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
				s.start("a")
				n, ctx := s.leader(), t.Context()
				session := must(n.NewSession(ctx))
				requireCause := func(err, outcome error) {
					t.Helper()
					require.ErrorIs(t, err, outcome)
					require.ErrorIs(t, err, raft.ErrFailed)
					require.ErrorContains(t, err, cause.Error())
					require.NotErrorIs(t, err, cause, "a caller would take it for the result of its command")
				}
				fail(s)

				_, err := n.Propose(ctx, nil)
				requireCause(err, raft.ErrUncertain)
				_, err = n.Propose(ctx, nil)
				requireCause(err, raft.ErrDropped)
				_, err = session.Propose(ctx, nil)
				requireCause(err, raft.ErrDropped)
				_, err = n.NewSession(ctx)
				requireCause(err, raft.ErrDropped)
				require.Same(t, raft.ErrFailed, n.Barrier(ctx), "programs compare it with ==")
			})
		})
	}
}

// In an errgroup, the error of a failed node ends the context of calls on healthy ones.
func TestHealthyNodeNamesNoCauseOfAFailure(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a")
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(raft.ErrFailed)
		_, err := s.leader().Propose(ctx, nil)
		require.ErrorIs(t, err, context.Canceled)
		require.NotContains(t, err.Error(), "<nil>")
	})
}
