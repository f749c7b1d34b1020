package replicate

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// A history knows which deltas a node has, and keeps the newest ones for its peers.
type history struct {
	cursors map[uint64]uint64 // for each writer, the number up to which the node has all deltas
	hash    uint64            // of the cursors

	deltas       map[position]*record // also those that have arrived after a gap
	order        []*record            // the oldest first
	bytes, limit int
}

func newHistory(limit int) history {
	return history{cursors: map[uint64]uint64{}, deltas: map[position]*record{}, limit: limit}
}

func (h *history) cursor(writer uint64) position { return position{writer, h.cursors[writer]} }

func (h *history) hasReached(p position) bool { return p.number <= h.cursors[p.writer] }

// add adds a delta and reports whether it is new.
func (h *history) add(r record) bool {
	if h.hasReached(r.position) || h.deltas[r.position] != nil {
		return false
	}
	h.deltas[r.position], h.order = &r, append(h.order, &r)
	if r.position == h.cursor(r.writer).next() {
		h.advance(r.position)
	}
	for h.bytes += r.size(); h.bytes > h.limit; {
		oldest := h.order[0]
		h.order[0], h.order = nil, h.order[1:]
		h.bytes -= oldest.size()
		delete(h.deltas, oldest.position)
	}
	return true
}

// advance moves a cursor to p and past the deltas that follow p. It reports whether it has moved.
func (h *history) advance(p position) bool {
	if h.hasReached(p) {
		return false
	}
	for h.deltas[p.next()] != nil {
		p = p.next()
	}
	h.hash += hashCursor(p) - hashCursor(h.cursor(p.writer))
	h.cursors[p.writer] = p.number
	return true
}

func hashCursor(p position) uint64 {
	if p.number == 0 {
		return 0
	}
	return hashPair(p.writer, p.number)
}

func hashPair(a, b uint64) uint64 {
	var data [16]byte
	binary.LittleEndian.PutUint64(data[:], a)
	binary.LittleEndian.PutUint64(data[8:], b)
	return xxhash.Sum64(data[:])
}

func (h *history) allCursors() (all []position) {
	for _, writer := range slices.Sorted(maps.Keys(h.cursors)) {
		all = append(all, h.cursor(writer))
	}
	return all
}

// behind returns the cursors that have not reached their targets.
func (h *history) behind(targets []position) (cursors []position) {
	for _, target := range targets {
		if !h.hasReached(target) {
			cursors = append(cursors, h.cursor(target.writer))
		}
	}
	return cursors
}

// after returns one batch of the deltas that follow the cursors without a gap.
func (h *history) after(cursors []position) (found batch) {
	size := 0
	for _, p := range cursors {
		for r := h.deltas[p.next()]; r != nil && size < pieceBytes; r = h.deltas[r.next()] {
			found = append(found, *r)
			size += r.size()
		}
	}
	return found
}
