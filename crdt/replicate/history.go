package replicate

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// A history knows which deltas a node has, and keeps the newest ones for its peers.
type history struct {
	cursors map[uint64]cursorState // by writer
	moves   uint64                 // counts the moves of all cursors since the start
	hash    uint64                 // of the cursors

	deltas       map[position]*record // also those that have arrived after a gap
	order        []*record            // the oldest first
	bytes, limit int
}

type cursorState struct {
	number  uint64 // up to which the node has all deltas
	movedAt uint64 // history.moves after its last move
}

func newHistory(limit int) history {
	return history{cursors: map[uint64]cursorState{}, deltas: map[position]*record{}, limit: limit}
}

func (h *history) cursor(writer uint64) position { return position{writer, h.cursors[writer].number} }

func (h *history) hasReached(p position) bool { return p.number <= h.cursors[p.writer].number }

func (h *history) has(p position) bool { return h.hasReached(p) || h.deltas[p] != nil }

// add adds a delta and reports whether it is new.
func (h *history) add(r record) bool {
	if h.has(r.position) {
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
	h.moves++
	h.cursors[p.writer] = cursorState{p.number, h.moves}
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

func (h *history) allCursors() []position { return h.cursorsSince(0) }

// cursorsSince returns the cursors that have moved since h.moves had this value, sorted by writer.
func (h *history) cursorsSince(moves uint64) (moved []position) {
	for writer, c := range h.cursors { // any order: sorted below
		if c.movedAt > moves {
			moved = append(moved, position{writer, c.number})
		}
	}
	slices.SortFunc(moved, func(a, b position) int { return cmp.Compare(a.writer, b.writer) })
	return moved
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

// gapEnds returns, for each cursor of behind, the last of the missing deltas that follow it up to
// the target. It looks no further than a batch reaches.
func (h *history) gapEnds(targets []position, room budget) (ends []position) {
	for _, target := range targets {
		if h.hasReached(target) {
			continue
		}
		end := h.cursor(target.writer).next()
		for end != target && !h.has(end.next()) && room.take(&record{}) {
			end = end.next()
		}
		ends = append(ends, end)
	}
	return ends
}

// after returns one batch of the deltas that follow the cursors without a gap. The caller may have
// those beyond gapEnds already, so they only fill up the first piece.
func (h *history) after(cursors, gapEnds []position, room budget) (found batch) {
	for i, p := range cursors {
		for r := h.deltas[p.next()]; r != nil; r = h.deltas[r.next()] {
			isBeyondGap := i < len(gapEnds) && r.number > gapEnds[i].number
			if isBeyondGap && room.size+r.size() > pieceBytes || !room.take(r) {
				break
			}
			found = append(found, *r)
		}
	}
	return found
}
