package replicate

import (
	"context"
	"slices"
)

// A writer only announces a delta that is too large for a push. Its peers fetch each such delta at
// once, and several at a time, which saves the round trips of a repair. A repair gets the rest.

const maxAnnounced = 64 // deltas that a node fetches from one peer at a time

// fetchAnnounced starts to fetch a delta, unless that is better left to a repair. The caller holds mu.
func (s *Store[S]) fetchAnnounced(from string, delta position) (isFetching bool) {
	p := s.findPeer(from)
	if p == nil || p.checkpoint == (checkpoint{}) || p.ctx.Err() != nil || s.isCopying {
		return false
	}
	if s.history.has(delta) || p.announced[delta] != nil || includes(s.requested, delta) {
		return false
	}
	if w := p.link.estimate(); w.isSlow() || len(p.announced) >= min(2*w.size, p.link.maxOpenings) {
		return false
	}
	ctx, cancel := context.WithCancel(p.ctx)
	p.announced[delta] = cancel
	with := &session{peer: p, instance: p.checkpoint.instance}
	s.goroutines.Go(func() {
		defer cancel()
		err := s.fetchDelta(ctx, with, delta)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(p.announced, delta)
		if err != nil {
			s.repairSoon(from)
		}
		s.progress.Announce()
	})
	return true
}

func (s *Store[S]) fetchDelta(ctx context.Context, with *session, delta position) error {
	p, r := with.peer, request{kind: askDelta, delta: delta}
	// The opening gets one attempt, because repairs from the peers that do answer wait for it.
	opening, err := s.callOnce(ctx, p, r, nil, max(firstTimeout, p.link.estimate().timeout(askDelta)))
	if err != nil {
		return err
	}
	found, err := s.completeReply(ctx, with, r, opening)
	if err != nil {
		if ctx.Err() == nil && !isRefusal(err) {
			s.abandonAnnounced(p, err)
		}
		return err
	}
	return s.acceptFetched(ctx, p.name, found.records)
}

// abandonAnnounced keeps the other fetches from a failed peer from timing out one after another.
func (s *Store[S]) abandonAnnounced(p *peer, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.announcedErr = err
	for _, cancel := range p.announced {
		cancel()
	}
}

// isFetchingAnnounced reports whether a delta up to one of the cursors is on its way. The caller holds mu.
func (s *Store[S]) isFetchingAnnounced(cursors []position) bool {
	for _, p := range s.peers {
		for delta := range p.announced {
			if includes(cursors, delta) {
				return true
			}
		}
	}
	return false
}

func includes(cursors []position, delta position) bool {
	return slices.ContainsFunc(cursors, func(c position) bool { return c.writer == delta.writer && c.number >= delta.number })
}
