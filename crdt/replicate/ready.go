package replicate

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// settleTime is how long a list of peers counts as incomplete after SetPeers has added a name.
const settleTime = 5 * time.Second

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
	if s.ctx.Err() == nil && s.readiness.isUpToDate() && s.readiness.count(silent) == 0 {
		return fmt.Errorf("replicate: no peer is ready and has data, and SetPeers has added one within the last %v: %w", settleTime, err)
	}
	errs := []error{fmt.Errorf("replicate: not caught up, with %d peers: %w", len(s.peers), err)}
	for _, p := range s.peers {
		errs = append(errs, p.err)
	}
	return errors.Join(errs...)
}

// noteContact notes the outcome of a call to a peer.
func (s *Store[S]) noteContact(p *peer, now contact) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.ctx.Err() == nil {
		s.readiness.contactChanged(p.name, now)
		s.progress.Announce()
	}
}

// The callers of the following methods hold mu.

func (s *Store[S]) isReady() bool { return s.ctx.Err() == nil && s.readiness.isReady() }

func (s *Store[S]) updateReadiness() {
	s.readiness.timePassed(nodeState{s.hasData(), s.stats.Updates > 0, !time.Now().Before(s.settlesAt)})
	s.progress.Announce()
}

// hasData reports whether this node has an update or a deletion.
func (s *Store[S]) hasData() bool { return len(s.history.cursors) > 0 }
