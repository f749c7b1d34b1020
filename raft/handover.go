package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/raft/core"
)

// resignAttempts is the number of times that a stopping leader tries to hand over.
const resignAttempts = 3

var errNoSuccessor = fmt.Errorf("%w: no other voter is connected and can take over", ErrMembership)

// A handover moves the work of a node to the other nodes: it chooses the next leader, and
// waits for the calls that are running.
type handover struct {
	node     *Node
	stopping atomic.Bool // other leaders do not hand over to this node
	refusing atomic.Bool // new calls fail

	calls         atomic.Int64 // running commands and reads of local callers
	forwarded     atomic.Int64 // running commands of other nodes and clients
	lastForwarded atomic.Int64 // the time at which the last of these was answered; 0 if none was
}

// enter counts a local call. If it returns true, call leave afterwards.
func (h *handover) enter() bool {
	if h.refusing.Load() {
		return false
	}
	h.calls.Add(1)
	if h.refusing.Load() { // drain may have missed this call
		h.leave()
		return false
	}
	return true
}

func (h *handover) leave() { h.calls.Add(-1) }

// enterForwarded counts a command of another node, and reports whether to accept it. Call
// leaveForwarded in both cases.
func (h *handover) enterForwarded() bool {
	h.forwarded.Add(1)
	return !h.refusing.Load()
}

func (h *handover) leaveForwarded() {
	h.lastForwarded.Store(int64(h.node.host.now()))
	h.forwarded.Add(-1)
}

// successors returns the connected voters, the best first. Those to which the whole log was sent
// are equally good, and their order differs between groups. The caller holds Node.mu.
func (h *handover) successors(now time.Duration) []core.PeerStatus {
	c, config := h.node.core, &h.node.config
	voters := slices.DeleteFunc(c.Peers(), func(p core.PeerStatus) bool {
		return p.Match == 0 || now-p.LastReply > config.Election || !c.Membership().IsVoter(p.ID)
	})
	missing := func(p core.PeerStatus) uint64 {
		if p.State == core.Replicating && p.Next > c.LastIndex() {
			return 0
		}
		return c.LastIndex() - p.Match
	}
	rank := func(p core.PeerStatus) uint64 { return draw.Key(c.Term(), config.Group, p.ID) }
	slices.SortFunc(voters, func(a, b core.PeerStatus) int {
		return cmp.Or(cmp.Compare(missing(a), missing(b)), cmp.Compare(rank(a), rank(b)))
	})
	return voters
}

// transferToFirst tries the successors whose reports are suitable, until this node is no
// longer the leader.
func (h *handover) transferToFirst(ctx context.Context, suitable func(nodeReport) bool) error {
	n := h.node
	n.mu.Lock()
	voters := h.successors(n.host.now())
	n.mu.Unlock()
	err := errNoSuccessor
	for _, p := range voters {
		target := n.target(p.ID)
		target.timeout = n.config.Election
		if report, failed := n.requests.report(ctx, target); failed == nil && suitable(report) {
			err = h.transfer(ctx, p.ID)
		}
		switch {
		case err == nil || errors.Is(err, ErrBusy) || errors.Is(err, ErrUncertain):
			return err
		case ctx.Err() != nil:
			return uncertain(n.explainWait(ctx, fmt.Sprintf("voter %q has not answered", p.ID)))
		}
	}
	if !n.isLeader.Load() {
		return nil
	}
	return err
}

// transfer asks a voter to take over, and waits until this node is no longer the leader.
func (h *handover) transfer(ctx context.Context, to string) error {
	n := h.node
	switch err := n.startLeaderOperation(func(now time.Duration) error { return n.core.TransferLeadership(now, to) }); {
	case errors.Is(err, ErrNotLeader):
		return nil
	case err != nil:
		return err
	}
	return n.waitUntil(ctx, func() (bool, error) {
		if n.core.Role() == core.Leader && n.core.Transferee() == "" {
			return true, errNoTakeover(to)
		}
		return n.core.Role() != core.Leader, nil
	})
}

func errNoTakeover(voter string) error {
	return fmt.Errorf("raft: %s did not take over within an election timeout", voter)
}

// resign hands over to a voter that keeps up, or else to any that is not stopping.
func (h *handover) resign(ctx context.Context) error {
	err := h.transferToFirst(ctx, func(r nodeReport) bool { return r.flags == 0 })
	if errors.Is(err, errNoSuccessor) {
		return h.transferToFirst(ctx, func(r nodeReport) bool { return r.flags&reportStopping == 0 })
	}
	return err
}

// drain prepares the node for Close. It returns an error only if ctx ends.
func (h *handover) drain(ctx context.Context) error {
	n := h.node
	h.stopping.Store(true)
	for attempt := 0; attempt < resignAttempts && n.isLeader.Load(); attempt++ {
		err := h.resign(ctx)
		if err == nil && h.lastForwarded.Load() != 0 {
			h.lastForwarded.Store(int64(n.host.now())) // more commands may be on their way
		}
		switch {
		case errors.Is(err, ErrBusy):
			_ = n.poll(ctx, "", func() bool { return n.core.Transferee() == "" && !n.core.MembershipChanging() }) // resign sees the end of ctx
		case err != nil && ctx.Err() != nil:
			return n.explainWait(ctx, "no other voter has taken over")
		}
	}
	h.refusing.Store(true)
	if err := n.poll(ctx, "calls on this node are still running", func() bool { return h.calls.Load() == 0 }); err != nil {
		return err
	}
	return h.waitForAnswers(ctx, min(n.config.Election/2, DefaultElection))
}

// waitForAnswers waits until the commands that this node has accepted have their results, and
// then until no command has arrived for the time quiet. A command that is on its way when the
// transport closes has an uncertain outcome, but one that the node rejects goes to the next leader.
func (h *handover) waitForAnswers(ctx context.Context, quiet time.Duration) error {
	n := h.node
	err := n.poll(ctx, "commands in the log have no results yet", func() bool {
		return h.forwarded.Load() == 0 && !slices.ContainsFunc(n.waitersByTerm, termWaiters.hasCallers)
	})
	if err != nil {
		return err
	}
	end := n.host.now() + 4*quiet     // without another leader, commands do not stop arriving
	_ = n.poll(ctx, "", func() bool { // no known call fails if ctx ends
		last := time.Duration(h.lastForwarded.Load())
		return last == 0 || n.host.now() >= min(last+quiet, end)
	})
	return nil
}
