// Package autosession proposes commands in a raft.Session that it opens and renews itself.
package autosession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/parley-go/parley/internal/calloutcome"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft"
)

// A Session belongs to one node. The zero value opens its raft.Session with the first command.
// It is safe for concurrent use.
type Session struct {
	current atomic.Pointer[raft.Session]
	opening wait.Turn // held while a caller opens the session
}

// Propose applies a command at most once, and exactly once if the error is nil. The errors are those of
// raft.Session.Propose.
func (s *Session) Propose(ctx context.Context, node *raft.Node, command []byte) (result []byte, err error) {
	for {
		session := s.current.Load()
		if session == nil {
			if session, err = s.open(ctx, node); err != nil {
				return nil, err
			}
		}
		result, err = session.Propose(ctx, command)
		if errors.Is(err, raft.ErrSessionExpired) {
			s.current.CompareAndSwap(session, nil)
		}
		if !needsNewSession(err) {
			return result, err
		}
	}
}

// needsNewSession reports whether a command must be proposed again, in a new session. That cannot apply it twice:
// without ErrUncertain, the group has refused the last attempt, and each earlier one was dropped. The expired
// session never returns, because its id is an index of the log.
func needsNewSession(err error) bool {
	return errors.Is(err, raft.ErrSessionExpired) && !errors.Is(err, raft.ErrUncertain)
}

// open opens one session for all callers that wait.
func (s *Session) open(ctx context.Context, node *raft.Node) (*raft.Session, error) {
	if !s.opening.Take(ctx) {
		return nil, calloutcome.Errorf("%w: %w: no session is open yet: %s", raft.ErrDropped, ctx.Err(), cmp.Or(node.Status().NoLeaderReason, "the group has not answered"))
	}
	defer func() { s.opening.Pass(s.current.Load() != nil) }()
	if session := s.current.Load(); session != nil {
		return session, nil
	}
	session, err := node.NewSession(ctx)
	if errors.Is(err, raft.ErrUncertain) { // only of the session, because the command was not sent
		return nil, errors.Join(fmt.Errorf("%w: no session is open: %s", raft.ErrDropped, err.Error()), ctx.Err())
	}
	s.current.Store(session)
	return session, err
}
