package replicate

import (
	"slices"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/internal/rng"
)

// Two deltas must never have the same writer and number. The callers of these methods hold mu.

func randomID() uint64 { return rng.Uint64()>>(64-idBits) + 1 }

func (s *Store[S]) setWriter(id uint64) {
	s.writer, s.replica = id, crdt.Incarnation(s.node, id)
}

// chooseWriter precedes each change by this node. The storage may be an old copy, so its ID is used
// again only if every peer has shown that it has no later delta.
func (s *Store[S]) chooseWriter() {
	if !s.mayBeOld {
		return
	}
	s.mayBeOld = false
	isSilent := func(p *peer) bool { return !p.hasShownCursors }
	if len(s.peers) == 0 && !s.readiness.isAlone || slices.ContainsFunc(s.peers, isSilent) {
		s.replaceWriter()
	}
}

// detectOldStorage takes a new ID if a peer has a delta of this node that this node lacks.
func (s *Store[S]) detectOldStorage(onPeer position) {
	if onPeer.writer == s.writer && !s.history.hasReached(onPeer) {
		s.replaceWriter()
		s.stats.OldStorages++
	}
}

func (s *Store[S]) replaceWriter() {
	s.mayBeOld = false
	s.former = append(s.former, s.history.cursor(s.writer))
	s.commit(record{kind: recordWriter, position: position{writer: randomID()}})
}
