package transport_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// outcomes say what has become of one call.
var outcomes = []error{
	breaker.ErrRejected, breaker.ErrFull, breaker.ErrShed, new(breaker.OpenError),
	cache.ErrNotFound, cache.ErrTooLarge, cache.ErrBusy,
	crdt.ErrRights, replicate.ErrInvalid, replicate.ErrNotFound, replicate.ErrTooLarge,
	lb.ErrNoBackends,
	lease.ErrInvalid, lease.ErrHeld, lease.ErrFull,
	pbft.ErrTooLarge, pbft.ErrUncertain, pbft.ErrResultDropped,
	pubsub.ErrInvalid, pubsub.ErrNotFound, pubsub.ErrFull, pubsub.ErrDeleted, pubsub.ErrRewound,
	quorum.ErrUncertain, quorum.ErrInvalid, quorum.ErrEpoch, quorum.ErrTooManySiblings, new(quorum.QuorumError), new(quorum.SkewError),
	raft.ErrDropped, raft.ErrUncertain, raft.ErrOverloaded, raft.ErrTooLarge, raft.ErrRefused, raft.ErrSessionExpired, raft.ErrResultDropped,
	raft.ErrNotLeader, raft.ErrBusy, raft.ErrMembership, raft.ErrMembershipChanged, raft.ErrUnsafe,
	ratelimit.ErrLimited, ratelimit.ErrOverBurst, ratelimit.ErrFull, new(ratelimit.LimitedError),
	transport.ErrOverflow, transport.ErrTooLarge, transport.ErrNoService, transport.ErrInvalidName, transport.ErrDenied,
	new(transport.RemoteError), &transport.RemoteError{Code: "draining"}, callerror.WithNotSent(transport.ErrUnreachable, true),
}

// otherCauses are true for all calls that share a context.
var otherCauses = []error{
	errors.New("the user has left"), transport.Code("draining"), callerror.WithNotSent(io.EOF, false),
	lease.ErrLost, lease.ErrFenced, lease.ErrClosed, pubsub.ErrLeaseLost, pubsub.ErrClosed,
	pbft.ErrClosed, pbft.ErrFailed, quorum.ErrClosed, replicate.ErrClosed,
	raft.ErrClosed, raft.ErrFailed, raft.ErrRemoved, transport.ErrClosed, transport.ErrUnreachable,
}

// A call runs arrived when the service has its request, and gets no answer.
type call func(ctx context.Context, arrived func()) error

func (c call) cancelWith(cause error) error {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	return c(ctx, func() { cancel(cause) })
}

func plainCall(ctx context.Context, arrived func()) error {
	arrived()
	return transport.ContextError(ctx)
}

func transportCall(w *sim.World) call {
	a, b := w.Join("a"), w.Join("b")
	return func(ctx context.Context, arrived func()) error {
		b.Serve("s", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			arrived()
			<-ctx.Done()
			return nil, nil
		})
		_, err := a.Call(ctx, "b", "s", nil)
		return err
	}
}

// silentServer returns a transport whose connections are pipes to a server that never answers.
func silentServer(arrived func()) http.RoundTripper {
	return &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			_, _ = server.Read(make([]byte, 1024))
			arrived()
			_, _ = io.Copy(io.Discard, server)
		}()
		return client, nil
	}}
}

func post(ctx context.Context, through http.RoundTripper) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/", nil)
	if err != nil {
		return err
	}
	_, err = (&http.Client{Transport: through}).Do(req)
	return err
}

func roundTripperCall(ctx context.Context, arrived func()) error {
	return post(ctx, retry.RoundTripper(retry.Policy{}, silentServer(arrived)))
}

func plainClientInRetry(ctx context.Context, arrived func()) error {
	return retry.Run(ctx, retry.Policy{}, func(ctx context.Context) error { return post(ctx, silentServer(arrived)) })
}

func forms(err error) []error {
	return []error{err, fmt.Errorf("order 7: %w", err), errors.Join(context.Canceled, err)}
}

func TestOutcomeOfAnotherCallKeepsOnlyItsText(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		for name, c := range map[string]call{"Of": plainCall, "Call": transportCall(w), "RoundTrip": roundTripperCall} {
			for _, outcome := range outcomes {
				for _, cause := range forms(outcome) {
					err := c.cancelWith(cause)
					require.ErrorIs(w.T(), err, context.Canceled, name)
					require.ErrorContains(w.T(), err, cause.Error(), name)
					require.NotErrorIs(w.T(), err, outcome, name)
				}
			}
		}
	})
}

func TestOtherCausesMatch(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		for name, c := range map[string]call{"Of": plainCall, "Call": transportCall(w), "RoundTrip": roundTripperCall} {
			for _, other := range otherCauses {
				for _, cause := range forms(other) {
					require.ErrorIs(w.T(), c.cancelWith(cause), other, name)
				}
			}
		}
	})
}

var errDial = &net.OpError{Op: "dial", Err: errors.New("connection refused")}

func TestCallThatHasArrivedIsNotSafeToRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]call{"Of": plainCall, "RoundTrip": roundTripperCall, "Run": plainClientInRetry} {
			for _, cause := range []error{errDial, breaker.ErrFull, lb.ErrNoBackends} {
				err := c.cancelWith(cause)
				require.False(t, callerror.SafeToRepeat(err), "%s: %v", name, err)
				require.Equal(t, callerror.Canceled, callerror.Of(t.Context(), err), "%s: %v", name, err)
			}
		}
	})
}

func TestOwnRejectionIsNotInherited(t *testing.T) {
	for _, cause := range []error{nil, io.EOF, errDial, breaker.ErrFull} {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(cause)
		require.False(t, callerror.IsInherited(ctx, callerror.Reject(transport.ContextError(ctx))), "cause: %v", cause)
	}
}
