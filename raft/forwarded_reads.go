package raft

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/parley-go/parley/raft/internal/codec"
)

// maxReadDelay is the longest time that a read waits for the previous request to the leader.
const maxReadDelay = time.Millisecond

// forwardedReads lets the reads on a follower share requests for a read index. A read joins only
// a request that was not sent yet, because the answer to an earlier one may be too old.
type forwardedReads struct {
	mu       sync.Mutex
	open     *sharedRead // not sent yet; nil if none
	inFlight *sharedRead // the latest that was sent; nil once it has its answer
}

// A sharedRead is one request. Its first caller sends it.
type sharedRead struct {
	timeouts int // the highest of its callers
	done     chan struct{}

	index, term uint64
	err         error
}

// readIndex is Node.readIndex on a follower.
func (f *forwardedReads) readIndex(ctx context.Context, n *Node, leader *leaderLink, timeouts int) (index, term uint64, err error) {
	f.mu.Lock()
	first, previous := f.open == nil, f.inFlight
	if first {
		f.open = &sharedRead{done: make(chan struct{})}
	}
	r := f.open
	r.timeouts = max(r.timeouts, timeouts)
	f.mu.Unlock()
	if !first {
		select {
		case <-r.done:
			return r.index, r.term, r.err
		case <-ctx.Done():
			return 0, 0, n.explainWait(ctx, leader.node+" has not answered")
		}
	}
	if previous != nil {
		select {
		case <-previous.done:
		case <-time.After(maxReadDelay):
		case <-ctx.Done(): // the request fails at once, and the other callers ask again
		}
	}
	f.mu.Lock()
	f.open, f.inFlight = nil, r
	f.mu.Unlock()
	defer f.finish(r)
	r.index, r.term, err = requestReadIndex(ctx, n, leader, r.timeouts)
	if r.err = err; err != nil && ctx.Err() != nil {
		r.err = errLeaderChanged // the other callers ask again at once
	}
	return r.index, r.term, err
}

func (f *forwardedReads) finish(r *sharedRead) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inFlight == r {
		f.inFlight = nil
	}
	close(r.done)
}

func requestReadIndex(ctx context.Context, n *Node, leader *leaderLink, timeouts int) (index, term uint64, err error) {
	// The first timeout is short, because it does no harm to ask again.
	response, err := leader.call(ctx, &request{op: opRead}, longerTimeout(n.config.Election, timeouts), leader.replaced)
	if err != nil {
		return 0, 0, err
	}
	r := codec.Reader{Rest: response}
	index, term = r.Uvarint(), r.Uvarint()
	commit := r.Uvarint()
	if r.Err != nil || len(r.Rest) > 0 {
		return 0, 0, fmt.Errorf("%w: read index from %s", errMalformed, leader.node)
	}
	now := n.lock()
	n.core.LearnCommit(now, term, commit) // earlier than with the next heartbeat
	n.flushAndUnlock(now, nil)
	return index, term, nil
}
