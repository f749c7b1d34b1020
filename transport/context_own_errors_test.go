package transport_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/calloutcome"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport"
)

var errSessionLost = errors.New("session lost")

// A sessionError matches errSessionLost. It also answers for what it wraps, as the types of some
// error packages do.
type sessionError struct{ error }

func (e sessionError) Unwrap() error      { return e.error }
func (e sessionError) As(target any) bool { return errors.As(e.error, target) }

func (e sessionError) Is(target error) bool {
	return target == errSessionLost || errors.Is(e.error, target)
}

// ownCauses returns the ways in which a program adds errSessionLost to the error of a call.
func ownCauses(err error) []error {
	return []error{
		fmt.Errorf("%w: %w", errSessionLost, err), fmt.Errorf("%w: %v", errSessionLost, err),
		errors.Join(err, errSessionLost),
		sessionError{err},
		quorum.NodeError{Err: sessionError{err}},
	}
}

func requireNoTypeOfAnotherCall(t *testing.T, err error) {
	t.Helper()
	for _, target := range []any{
		new(*breaker.OpenError), new(*quorum.QuorumError), new(*quorum.SkewError), new(quorum.NodeError),
		new(*ratelimit.LimitedError), new(*retry.ExhaustedError), new(*transport.RemoteError), new(transport.Code),
		new(interface{ NotSent() bool }), new(interface{ Rejected() bool }),
	} {
		require.NotErrorAs(t, err, target)
	}
}

func TestOwnErrorsMatchBesideAndAroundAnOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]call{"Of": plainCall, "RoundTrip": roundTripperCall} {
			for _, outcome := range outcomes {
				exhausted := &retry.ExhaustedError{Last: sessionError{outcome}, Cause: context.DeadlineExceeded}
				ofOuterContext := call(plainCall).cancelWith(exhausted)
				for _, cause := range append(ownCauses(outcome), exhausted, ofOuterContext) {
					err := c.cancelWith(cause)
					require.ErrorIs(t, err, errSessionLost, name)
					require.NotErrorIs(t, err, outcome, name)
					require.NotErrorIs(t, err, context.DeadlineExceeded, name)
					requireNoTypeOfAnotherCall(t, err)
				}
				var own sessionError
				require.ErrorAs(t, c.cancelWith(exhausted), &own, name)
				require.Equal(t, exhausted.Last, own, name)
			}
		}
	})
}

func TestOwnErrorsMatchBesideAndAroundAFailedDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := call(roundTripperCall)
		for _, failure := range []error{errDial, new(net.DNSError), errors.Join(errDial, raft.ErrDropped)} {
			for _, cause := range ownCauses(failure) {
				err := c.cancelWith(cause)
				require.ErrorIs(t, err, errSessionLost)
				require.NotErrorIs(t, err, errDial.Err)
				require.NotErrorAs(t, err, new(*net.OpError))
				require.NotErrorAs(t, err, new(*net.DNSError))
				require.False(t, callerror.SafeToRepeat(err))
			}
			require.ErrorAs(t, c.cancelWith(sessionError{failure}), new(sessionError))
		}
	})
}

func TestReasonOfAnOutcomeStaysHidden(t *testing.T) {
	const soldOut = transport.Code("sold out")
	for _, outcome := range []error{
		calloutcome.Errorf("%w: %w", raft.ErrRefused, soldOut),
		&quorum.QuorumError{Failed: []quorum.NodeError{{Err: soldOut}}},
		&transport.RemoteError{Code: soldOut},
	} {
		require.ErrorIs(t, outcome, soldOut)
		for _, cause := range ownCauses(outcome) {
			require.NotErrorIs(t, call(plainCall).cancelWith(cause), soldOut)
		}
	}
}

func TestOutcomeOfAnEarlierAttemptStaysHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		attempts := 0
		cause := retry.Run(ctx, retry.Policy{}, func(ctx context.Context) error {
			if attempts++; attempts == 1 {
				return transport.ErrNoService
			}
			<-ctx.Done()
			return ctx.Err()
		})
		require.Equal(t, 2, attempts)
		require.ErrorIs(t, cause, transport.ErrNoService)
		require.NotErrorIs(t, call(plainCall).cancelWith(cause), transport.ErrNoService)
	})
}

func TestReasonForGivingUpIsHiddenOnlyBesideAnOutcome(t *testing.T) {
	for _, reason := range []error{retry.ErrAttempts, retry.ErrElapsed, retry.ErrRetryAfter, retry.ErrBudget, retry.ErrConflict} {
		for _, cause := range ownCauses(&retry.ExhaustedError{Last: raft.ErrDropped, Cause: reason}) {
			require.NotErrorIs(t, call(plainCall).cancelWith(cause), reason)
		}
		withoutOutcome := &retry.ExhaustedError{Last: errSessionLost, Cause: reason}
		require.ErrorIs(t, call(plainCall).cancelWith(withoutOutcome), reason)
	}
}
