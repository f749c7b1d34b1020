package raft

import (
	"context"
	"errors"
	"sync"
	"time"
)

var errLeaderReplaced = errors.New("raft: the leader was replaced and has not answered")

// A leaderLink sends the requests of a Node or a Client to the leader of one term. While
// requests are slow, it watches whether the group has a later leader, so that no caller waits
// for a leader that is paused or cut off.
type leaderLink struct {
	requestTarget
	term        uint64
	requests    *requester
	waitForNext func(context.Context) error // returns nil when a later leader is known

	// replaced is closed when a later leader is known. That ends requests that can be
	// repeated. gone is closed when the old leader is also silent or stalled. Until then it
	// may still return the results of commands, as it does after a handover.
	replaced, gone       chan struct{}
	setReplaced, setGone func()

	reads forwardedReads // only of a Node

	mu        sync.Mutex
	slow      int // requests that need the watch
	stopWatch func()
}

func newLeaderLink(r *requester, leader requestTarget, term uint64, waitForNext func(context.Context) error) *leaderLink {
	l := &leaderLink{requestTarget: leader, term: term, requests: r, waitForNext: waitForNext}
	l.replaced, l.gone = make(chan struct{}), make(chan struct{})
	l.setReplaced = sync.OnceFunc(func() { close(l.replaced) })
	l.setGone = sync.OnceFunc(func() { close(l.gone) })
	return l
}

// election returns the election timeout of the group.
func (l *leaderLink) election() time.Duration { return l.timeout / requestTimeout }

// propose sends an entry.
func (l *leaderLink) propose(ctx context.Context, p proposal) ([]byte, error) {
	r, giveUp := l.requests, l.gone
	if p.kind == EntrySession {
		giveUp = l.replaced
	}
	q := request{op: opPropose, kind: p.kind, term: l.term, incarnation: r.incarnation, seq: r.lastRequest.Add(1), data: p.data}
	result, err := l.call(ctx, &q, longerTimeout(l.timeout, p.timeouts), giveUp)
	if err == nil || errors.Is(err, ErrDropped) || errors.Is(err, ErrSessionExpired) || errors.Is(err, ErrUncertain) {
		return result, err
	}
	return nil, uncertain(err)
}

// call is like requester.call. It returns errLeaderReplaced if the request is slow and giveUp,
// which is l.replaced or l.gone, is closed.
func (l *leaderLink) call(ctx context.Context, q *request, timeout time.Duration, giveUp <-chan struct{}) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	timer := time.AfterFunc(l.election()/2, func() {
		defer close(watched)
		l.joinWatch()
		defer l.leaveWatch()
		select {
		case <-giveUp:
			cancel(errLeaderReplaced)
		case <-ctx.Done():
		}
	})
	response, err := l.requests.call(ctx, requestTarget{l.node, l.service, timeout}, q)
	cancel(nil)
	if !timer.Stop() {
		<-watched
	}
	if errors.Is(err, errLeaderReplaced) {
		return nil, errLeaderReplaced // without context.Canceled
	}
	return response, err
}

// joinWatch starts the watch for the first slow request.
func (l *leaderLink) joinWatch() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.slow++; l.slow > 1 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() { l.watch(ctx) })
	l.stopWatch = func() {
		cancel()
		watcher.Wait()
	}
}

// leaveWatch stops the watch after the last slow request.
func (l *leaderLink) leaveWatch() {
	l.mu.Lock()
	l.slow--
	last, stop := l.slow == 0, l.stopWatch
	l.mu.Unlock()
	if last {
		stop()
	}
}

// watch waits for the next leader, and then until the old one has not been healthy for an
// election timeout.
func (l *leaderLink) watch(ctx context.Context) {
	if l.waitForNext(ctx) != nil {
		return
	}
	l.setReplaced()
	for healthy := time.Now(); time.Since(healthy) < l.election(); {
		report, err := l.requests.report(ctx, requestTarget{l.node, l.service, l.election()})
		if err == nil && report.flags&reportStalled == 0 {
			healthy = time.Now()
		}
		if sleep(ctx, l.election()/8) != nil {
			return
		}
	}
	l.setGone()
}
