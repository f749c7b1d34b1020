package raft

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/transport"
)

// sharedLinkChecks lets the groups of a host share the checks of their links, because links belong to
// nodes. It is safe for concurrent use.
type sharedLinkChecks struct {
	mu     sync.Mutex
	latest map[linkQuestion]*sharedLinkCheck // only running ones
}

// A linkQuestion is equal for all groups that would get the same result.
type linkQuestion struct {
	voter  string // whose links are checked
	voters string // the names of all voters
	silent string // for a second chance, the names of the members that have not answered
	second bool
}

// A linkRequest is the wish of one group for a check.
type linkRequest struct {
	question linkQuestion
	timeout  time.Duration // for the other voters
	slack    time.Duration // by which the start and the timeout of a shared check may differ
	// check calls the voter. The result is only for this group unless it is general.
	check func(ctx context.Context) (result linkCheck, general bool)
}

type sharedLinkCheck struct {
	began   time.Time
	timeout time.Duration
	callers int // guarded by sharedLinkChecks.mu
	cancel  context.CancelFunc
	done    chan struct{}

	// Callers may read these after done.
	result  linkCheck
	general bool
}

// check returns the result of a check that another group has just begun, or else of a new one.
func (s *sharedLinkChecks) check(ctx context.Context, request linkRequest) linkCheck {
	shared, own := s.join(request)
	defer s.leave(shared, request.question)
	select {
	case <-shared.done:
	case <-ctx.Done():
		return linkCheck{err: transport.ContextError(ctx)}
	}
	if !own && !shared.general {
		result, _ := request.check(ctx)
		return result
	}
	return linkCheck{unreachable: slices.Clone(shared.result.unreachable), err: shared.result.err}
}

func (s *sharedLinkChecks) join(request linkRequest) (shared *sharedLinkCheck, own bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	shared = s.latest[request.question]
	if shared != nil && time.Since(shared.began) <= request.slack && (shared.timeout-request.timeout).Abs() <= request.slack {
		shared.callers++
		return shared, false
	}
	ctx, cancel := context.WithCancel(context.Background()) // the first caller may leave before the others
	shared = &sharedLinkCheck{began: time.Now(), timeout: request.timeout, callers: 1, cancel: cancel, done: make(chan struct{})}
	if s.latest == nil {
		s.latest = map[linkQuestion]*sharedLinkCheck{}
	}
	s.latest[request.question] = shared
	go func() {
		defer close(shared.done)
		shared.result, shared.general = request.check(ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.forget(shared, request.question)
	}()
	return shared, true
}

// leave ends a check with its last caller.
func (s *sharedLinkChecks) leave(shared *sharedLinkCheck, question linkQuestion) {
	s.mu.Lock()
	shared.callers--
	last := shared.callers == 0
	if last {
		s.forget(shared, question)
	}
	s.mu.Unlock()
	if last {
		shared.cancel()
		<-shared.done
	}
}

// forget lets no further caller join a check. The caller holds mu.
func (s *sharedLinkChecks) forget(shared *sharedLinkCheck, question linkQuestion) {
	if s.latest[question] == shared {
		delete(s.latest, question)
	}
}
