package replicate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// settleTime is how long a list of peers counts as incomplete after SetPeers has added a name.
const settleTime = 5 * time.Second

// readiness is what a node has concluded about having the data of its cluster. Store.mu guards it.
//
// A node is up to date if it is the only node, or has caught up with all peers that answer. It may
// still lack the data, because its list may be incomplete. So other nodes rely only on a final node.
//
//	State        The node is ready            The state begins when
//	unconfirmed  always                       Config.Peers has only this node; it ends with SetPeers
//	waiting      only as the only node        the node has any other list
//	provisional  while it is up to date       it is up to date, and its list has settled or it has
//	                                          loaded data and caught up with a peer
//	final        always                       it is up to date with a settled list and has data, or
//	                                          has caught up with a final peer
//
// The list of Config.Peers and the list of a founder count as settled at once.
type readiness struct {
	isProvisional bool
	isFinal       bool

	hasLoadedData bool // from the Storage
	isFounder     bool // the node has made an update as the only node
	hasRunAlone   bool // the node has had data as the only node, for at least settleTime or as a founder
	isFirst       bool // the node was alone in Config.Peers and in its first list, and no peer has shown data
	needsNoPeer   bool // the node is a founder or was alone with a settled list, and no peer has been ahead of it
	hasCaughtUp   bool // with any peer
	settlesAt     time.Time
}

func (r *readiness) noteCaughtUp(peerIsReady bool) {
	r.hasCaughtUp = true
	r.isFinal = r.isFinal || peerIsReady
}

func (r *readiness) notePeerWithData(peerIsAhead bool) {
	r.isFirst = false
	r.needsNoPeer = r.needsNoPeer && !peerIsAhead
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
// node that has loaded no data from its Storage also waits until SetPeers has added no name for 5
// seconds. The example of [Store.SetPeers] avoids that wait. During those seconds, and while a node
// has no data, each new peer makes it unready until it has caught up with that peer, or the peer has
// been silent for a second.
//
// A node whose Config.Peers has only its own name is ready until SetPeers gives it a peer. If its
// first list from SetPeers has peers, it waits for them, however late that list comes. If it has made
// an update by then, it needs no answer, but still asks them all, and waits for data that one has
// shown. After such an update, or 5 seconds alone with loaded data, it is ready whenever it lists no
// peer. If the first list has no peer, the node has started the cluster. It then stays ready once it
// has made an update, or has data after 5 seconds. It is also ready again when its peers have left
// without showing any data.
//
// All other methods also work on a node that is not ready.
func (s *Store[S]) Ready(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.await(ctx, s.isReady)
	if err == nil {
		return nil
	}
	if s.ctx.Err() == nil && s.isUpToDate((*peer).isPending) {
		return fmt.Errorf("replicate: no peer is ready and has data, and SetPeers has added one within the last %v: %w", settleTime, err)
	}
	errs := []error{fmt.Errorf("replicate: not caught up, with %d peers: %w", len(s.peers), err)}
	for _, p := range s.peers {
		errs = append(errs, p.err)
	}
	return errors.Join(errs...)
}

// noteTimeout notes that a call to a node has timed out.
func (s *Store[S]) noteTimeout(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.findPeer(name); p != nil {
		p.hasTimedOut = true
		s.progress.Announce()
	}
}

// The callers of the following methods hold mu.

func (s *Store[S]) isReady() bool {
	switch {
	case s.ctx.Err() != nil:
		return false
	case s.readiness.isFinal, s.isOnlyNode():
		return true
	case s.readiness.hasRunAlone && len(s.peers) == 0: // the data that a peer has shown has left with it
		return true
	}
	// A provisional node may be serving, so a silent peer must not stop it for long.
	return s.readiness.isProvisional && s.isUpToDate((*peer).isPendingAndNotSilent)
}

// updateReadiness keeps the conclusions that can no longer change, and wakes the calls that wait.
func (s *Store[S]) updateReadiness() {
	defer s.progress.Announce()
	r := &s.readiness
	if s.isOnlyNode() && s.stats.Updates > 0 {
		r.isFounder = true
		r.needsNoPeer = true
	}
	hasSettledList := r.isFounder || !time.Now().Before(r.settlesAt)
	if hasSettledList && s.isOnlyNode() && s.hasData() {
		r.hasRunAlone = true
	}
	if s.isUnconfirmed() {
		return
	}
	if hasSettledList && s.isOnlyNode() {
		r.needsNoPeer = true
	}
	if s.isUpToDate((*peer).isPending) {
		r.isProvisional = r.isProvisional || hasSettledList || r.hasLoadedData
		r.isFinal = r.isFinal || hasSettledList && s.hasData()
	}
}

// isOnlyNode tells the first node of a cluster from a new one that is cut off from its peers.
func (s *Store[S]) isOnlyNode() bool { return s.alone || s.readiness.isFirst && len(s.peers) == 0 }

// isUnconfirmed reports whether the node is alone only in Config.Peers, which may be a placeholder.
func (s *Store[S]) isUnconfirmed() bool { return s.alone && !s.readiness.isFirst }

// hasData reports whether this node has an update or a deletion.
func (s *Store[S]) hasData() bool { return len(s.history.cursors) > 0 }

// isUpToDate reports whether this node has caught up with a peer or needs none, and awaits no other.
func (s *Store[S]) isUpToDate(isAwaited func(*peer) bool) bool {
	return (s.readiness.hasCaughtUp || s.readiness.needsNoPeer) && !slices.ContainsFunc(s.peers, isAwaited)
}

// isPending reports whether the node has neither caught up with the peer nor failed to contact it.
func (p *peer) isPending() bool { return p.caughtUp.IsZero() && !errors.Is(p.err, errNoContact) }

func (p *peer) isPendingAndNotSilent() bool {
	isSilent := p.hasTimedOut && !p.hasShownCursors
	return p.isPending() && !isSilent
}
