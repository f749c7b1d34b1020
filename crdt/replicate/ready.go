package replicate

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// settleTime is how long a list of peers counts as incomplete after SetPeers has added a name.
const settleTime = 5 * time.Second

// readiness is what a node has concluded about having the data of its cluster. Store.mu guards it.
//
// A node that has caught up with all its peers may still lack the data, because its list may be
// incomplete. So that conclusion holds only for the present list. It becomes final, and other nodes
// rely on it, only if the node has data and the list has settled, or if the node has made
// updates as the only node.
type readiness struct {
	isFinal    bool
	isFirst    bool      // the node was alone in Config.Peers and in its first list, and no peer has shown data
	hasBasis   bool      // the node has caught up with a peer, or has been alone for settleTime
	hasSettled bool      // the node has been up to date with a settled list
	settlesAt  time.Time // zero if the list is that of Config.Peers, and has other nodes
}

func newReadiness(alone bool) readiness {
	if alone { // SetPeers may be about to add the others
		return readiness{settlesAt: time.Now().Add(settleTime)}
	}
	return readiness{}
}

func (r *readiness) noteCaughtUp(peerIsReady bool) {
	r.hasBasis = true
	r.isFinal = r.isFinal || peerIsReady
}

// Ready waits until this node has caught up with a peer that is ready itself and has data. If there
// is none, as in a new cluster, it waits until the node has caught up with all peers that answer, at
// least one. If ctx ends first, the error says what has failed.
//
// A peer that does not answer may be the only one with data. New nodes with a fixed Config.Peers then
// catch up with each other, and are ready without that data. To rule that out, list only nodes with
// data in the Peers of a new node, and add the others with SetPeers after Ready.
//
// New nodes may hear of each other before they hear of the nodes with data. So without such a peer, a
// node also waits until SetPeers has added no name for 5 seconds. If the list may be incomplete for
// longer, set gossip.Config.MinMembers above the number of nodes that start at the same time. While a
// node has no data, each new peer makes it unready until it has asked that peer.
//
// A node whose Config.Peers has only its own name is ready until SetPeers gives it a peer, and stays
// ready if it has made an update by then. If its first list from SetPeers had no other node either, it
// is ready again when its peers have left without showing any data. Any other node waits for a peer,
// even if it has a Storage. All other methods also work on a node that is not ready.
func (s *Store[S]) Ready(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.await(ctx, s.isReady)
	if err == nil {
		return nil
	}
	if s.ctx.Err() == nil && s.hasAllThatIsReachable() {
		return fmt.Errorf("replicate: no peer is ready and has data, and SetPeers has added one within the last %v: %w", settleTime, err)
	}
	errs := []error{fmt.Errorf("replicate: not caught up, with %d peers: %w", len(s.peers), err)}
	for _, p := range s.peers {
		errs = append(errs, p.err)
	}
	return errors.Join(errs...)
}

// The callers of the following methods hold mu.

func (s *Store[S]) isReady() bool {
	switch {
	case s.ctx.Err() != nil:
		return false
	case s.readiness.isFinal, s.isOnlyNode():
		return true
	}
	return s.hasAllThatIsReachable() && s.readiness.hasSettled
}

// updateReadiness keeps the conclusions that can no longer change, and wakes the calls that wait.
func (s *Store[S]) updateReadiness() {
	r := &s.readiness
	isFounder := s.isOnlyNode() && s.stats.Updates > 0
	hasSettledList := isFounder || !time.Now().Before(r.settlesAt)
	if hasSettledList && (s.isOnlyNode() || s.hasAllThatIsReachable()) {
		r.hasSettled, r.hasBasis = true, true
		r.isFinal = r.isFinal || s.hasData()
	}
	s.progress.Announce()
}

// isOnlyNode tells the first node of a cluster from a new one that is cut off from its peers.
func (s *Store[S]) isOnlyNode() bool { return s.alone || s.readiness.isFirst && len(s.peers) == 0 }

// hasData reports whether this node has an update or a deletion.
func (s *Store[S]) hasData() bool { return len(s.history.cursors) > 0 }

// hasAllThatIsReachable reports whether this node has caught up with all peers that answer.
func (s *Store[S]) hasAllThatIsReachable() bool {
	for _, p := range s.peers {
		if p.caughtUp.IsZero() && !errors.Is(p.err, errNoContact) {
			return false
		}
	}
	return s.readiness.hasBasis
}
