package raft_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

// proposeThrough proposes a command on a follower, whose first call with it goes through forward.
// It checks that the command is applied once, and returns the error of Propose.
func proposeThrough(t *testing.T, forward func(call func() ([]byte, error), replaceLeader func()) ([]byte, error)) (result error) {
	const command = "the command"
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		lead := func(name string) {
			require.NoError(t, s.nodes["c"].TransferLeadership(ctx, name))
			require.NoError(t, s.nodes["c"].Barrier(ctx))
		}
		var forwarded atomic.Bool
		intercept := func(ctx context.Context, to, service string, request []byte, next transport.CallFunc) ([]byte, error) {
			call := func() ([]byte, error) { return next(ctx, to, service, request) }
			if !bytes.Contains(request, []byte(command)) || forwarded.Swap(true) {
				return call()
			}
			return forward(call, func() { lead("b") })
		}
		s.start("a", "b")
		config, state := s.config, &recorder{}
		config.Transport = transport.Intercept(s.Join("c"), transport.Interceptors{Call: intercept})
		config.Storage, config.StateMachine = raft.NewMemoryStorage(), state
		follower, err := raft.Start(config)
		require.NoError(t, err)
		s.nodes["c"] = follower
		s.leader()
		lead("a")

		_, result = follower.Propose(ctx, []byte(command))
		require.NoError(t, follower.Barrier(ctx))
		require.Equal(t, []string{command}, state.applied())
	})
	return result
}

func TestFormerLeaderRecognizesARepeatedCommand(t *testing.T) {
	err := proposeThrough(t, func(call func() ([]byte, error), replaceLeader func()) ([]byte, error) {
		_, _ = call()
		replaceLeader()
		return call()
	})
	require.ErrorIs(t, err, raft.ErrUncertain)
}

func TestCommandThatAFormerLeaderRefusesTwiceGoesToTheNextOne(t *testing.T) {
	err := proposeThrough(t, func(call func() ([]byte, error), replaceLeader func()) ([]byte, error) {
		replaceLeader()
		_, _ = call()
		return call()
	})
	require.NoError(t, err)
}

func TestFailedDialOfASecondAttemptDoesNotRepeatACommand(t *testing.T) {
	err := proposeThrough(t, func(call func() ([]byte, error), _ func()) ([]byte, error) {
		_, _ = call()
		return nil, fmt.Errorf("%w: %w", transport.ErrUnreachable, &net.OpError{Op: "dial", Err: errors.New("refused")})
	})
	require.ErrorIs(t, err, raft.ErrUncertain)
}
