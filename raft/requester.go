package raft

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/contexterror"
	"github.com/parley-go/parley/transport"
)

// requestTimeout is the number of election timeouts after which a request to another node
// fails, even if the context of the caller has not ended.
const requestTimeout = 4

var errTimeout = errors.New("raft: no answer")

// longerTimeout doubles a timeout for each attempt that has timed out, so that a request that
// is repeated succeeds even if its work takes long.
func longerTimeout(first time.Duration, timeouts int) time.Duration {
	return first << min(timeouts, 10)
}

// A requester sends requests to the nodes of a group, for a Node or a Client. The
// receiver recognizes repeated proposals by incarnation and the number of the request.
type requester struct {
	transport   transport.Transport
	group       string
	closed      context.Context // ends when the Node closes
	incarnation uint64          // differs after every restart
	lastRequest atomic.Uint64
}

// A requestTarget is the receiver of a request.
type requestTarget struct {
	node, service string
	timeout       time.Duration
}

// call sends a request and waits for the response. If the error matches ErrDropped, the
// request had no effect.
func (r *requester) call(ctx context.Context, to requestTarget, q *request) ([]byte, error) {
	q.group = []byte(r.group)
	limited, cancel := context.WithTimeout(ctx, to.timeout)
	defer cancel()
	defer context.AfterFunc(r.closed, cancel)()
	body := q.append(make([]byte, 0, len(q.data)+len(q.group)+32))
	response, err := r.transport.Call(limited, to.node, to.service, body)
	switch {
	case err == nil:
		return readResponse(to.node, response)
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%w: %s has not answered", contexterror.Of(ctx), to.node)
	case r.closed.Err() != nil:
		return nil, ErrClosed
	case limited.Err() != nil:
		return nil, fmt.Errorf("%w from %s within %v", errTimeout, to.node, to.timeout)
	case errors.Is(err, transport.ErrOverflow):
		return nil, fmt.Errorf("%w: %w: %w", ErrDropped, ErrOverloaded, err)
	case errors.Is(err, transport.ErrNoService), callerror.IsNotSent(err):
		return nil, fmt.Errorf("%w: %w: %w", ErrDropped, ErrNotLeader, err)
	}
	return nil, err
}

// afterAttempt returns the error of ctx, which has ended, with the text of the error of the last
// attempt. It does not wrap that error, which may say ErrDropped about this one attempt.
func afterAttempt(ctx context.Context, last error) error {
	return fmt.Errorf("%w; last attempt: %s", contexterror.Of(ctx), last.Error())
}
