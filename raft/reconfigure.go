package raft

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/codec"
)

// Reconfigure changes the members of the group. Call it on any node. It can add and
// remove several nodes at once, and returns when the change is committed. For one node, prefer
// AddVoter, AddLearner and Remove, which refuse misspelled names and unsafe changes.
//
// Start from the present membership, so that two callers cannot undo the change of each
// other. If the membership has changed since then, the error is ErrMembershipChanged:
//
//	m := node.Status().Membership
//	m.Voters = append(m.Voters, "d")
//	err := node.Reconfigure(ctx, m)
//
// If m.Version is 0, the group changes to m whatever its membership is.
//
// To add a node, start it without Config.Voters first. The change waits until a majority
// of the new voters has caught up, which can take long if they need a snapshot. If they
// cannot catch up, the membership stays as it is. To wait for all of them, add them as
// Learners, call Ready on each, and then make them Voters.
//
// A removed node keeps running, but its methods return ErrRemoved. A leader that is
// removed steps down.
//
// The errors are ErrMembershipChanged, ErrMembership if m is invalid, ErrBusy if another
// change is in progress, ErrClosed, ErrFailed, ErrRemoved, and ErrUncertain. After
// ErrUncertain, the change may have been made or not, because ctx ended, or because an
// answer was lost and the membership has changed again.
func (n *Node) Reconfigure(ctx context.Context, m Membership) error {
	m = m.Clone()
	if m.Version != 0 {
		m.Outgoing = nil // m may have been read during another change
	}
	if err := m.Validate(); err != nil {
		return err
	}
	added := slices.DeleteFunc(slices.Concat(m.Voters, m.Learners), n.Status().Membership.Contains)
	if err := checkSpaces(ErrMembership, added...); err != nil {
		return err
	}
	encoded, _ := m.AppendBinary(binary.AppendUvarint(nil, m.Version)) // the error is always nil
	before := n.membershipIndex()
	answerLost := false // an earlier attempt may have made the change
	for {
		err := n.callLeader(ctx, &request{op: opReconfigure, data: encoded}, func() error { return n.reconfigureAsLeader(ctx, m) })
		canRetry := errors.Is(err, ErrUncertain) || errors.Is(err, core.ErrNotReady)
		answerLost = answerLost || errors.Is(err, ErrUncertain)
		if answerLost && err != nil && !errors.Is(err, ErrUncertain) {
			err = uncertain(err)
		}
		if err == nil || ctx.Err() != nil || !canRetry && !answerLost {
			return err
		}
		if ended := n.waitToRetry(ctx, err); ended != nil && !errors.Is(ended, ErrRemoved) {
			return fmt.Errorf("%w: %w", err, ended)
		}
		if !answerLost {
			before = n.membershipIndex()
			continue
		}
		// Look into the log of this node, once it has caught up.
		if failed := n.Barrier(ctx); failed != nil && !errors.Is(failed, ErrRemoved) {
			return uncertain(failed)
		}
		err = n.waitUntil(ctx, n.membershipIs(m, err))
		if err == nil || ctx.Err() != nil || !canRetry || n.membershipIndex() != before {
			return err
		}
	}
}

// membershipIndex returns the index of the latest membership in the log of this node.
func (n *Node) membershipIndex() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.core.MembershipIndex()
}

// membershipIs returns a function for waitUntil. It waits until no change is in progress,
// and returns errOther if the membership is not m.
func (n *Node) membershipIs(m Membership, errOther error) func() (bool, error) {
	return func() (bool, error) {
		switch {
		case n.core.MembershipChanging():
			return false, nil
		case n.core.Membership().Equal(m):
			return true, nil
		}
		return true, errOther
	}
}

// checkVersion returns an error if the membership has changed since the caller has read
// it, unless it has changed to m. The caller holds mu.
func (n *Node) checkVersion(m Membership) error {
	present := n.core.Membership()
	present.Outgoing = nil
	if m.Version == 0 || m.Version == n.core.MembershipHash() || n.core.Role() != core.Leader || present.Equal(m) {
		return nil
	}
	return fmt.Errorf("%w: it is %v, with the learners %v", ErrMembershipChanged, present.Voters, present.Learners)
}

// handleReconfigure handles the request of another node. It contains the version and the
// membership.
func (n *Node) handleReconfigure(ctx context.Context, data []byte) error {
	r := codec.Reader{Rest: data}
	version := r.Uvarint()
	var m Membership
	if err := cmp.Or(r.Err, m.UnmarshalBinary(r.Rest)); err != nil {
		return fmt.Errorf("%w: %w", ErrMembership, err)
	}
	m.Version = version
	return n.reconfigureAsLeader(ctx, m)
}

var errOtherMembership = errors.New("raft: a new leader has changed the membership")

func (n *Node) reconfigureAsLeader(ctx context.Context, m Membership) error {
	for {
		err := n.startLeaderOperation(func(now time.Duration) error {
			if err := n.checkVersion(m); err != nil {
				return err
			}
			_, err := n.core.Reconfigure(now, m)
			return err
		})
		if err == nil {
			break
		}
		if !errors.Is(err, core.ErrNotReady) {
			return err
		}
		if ended := n.waitForChange(ctx); ended != nil {
			return fmt.Errorf("%w: %w", ended, err)
		}
	}
	return n.waitUntil(ctx, n.membershipIs(m, uncertain(errOtherMembership)))
}
