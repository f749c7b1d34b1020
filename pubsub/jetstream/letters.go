package jetstream

// A dead letter is a copy of a message in the stream of its group, in frames on a subject of its
// own. Its number is the sequence of its first frame. The copy counts only while the journal refers
// to it. So Redeliver and Discard change only the journal, and copies are deleted afterwards.

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/internal/group"
)

// maxStepTime is how long an owner works on one task before it renews leases again.
const maxStepTime = 20 * time.Millisecond

func letterMessage(d pubsub.DeadLetter, number uint64) group.Message {
	return group.Message{Offset: uint64(d.Offset), Key: keyHash(d.Key), Time: d.Time.UnixNano(), Letter: number}
}

// storeLetters turns exhausted messages into dead letters. more means that it ran out of time.
func (p *progress) storeLetters(ctx context.Context) (more bool, _ error) {
	exhausted, room := p.state.Exhausted(), int64(math.MaxInt64)
	if len(exhausted) > 0 && p.maxBytes > 0 {
		g, err := p.reload(ctx)
		if err != nil {
			return false, err
		}
		room = p.maxBytes/2 - int64(g.info.State.Bytes) + int64(p.journal.snapshotBytes+p.journal.bytes)
	}
	start := time.Now()
	for i, m := range exhausted {
		if i > 0 && time.Since(start) > maxStepTime {
			return true, nil
		}
		e, ok, err := p.readOrDrop(ctx, m)
		if err != nil {
			return false, err
		} else if !ok {
			continue
		}
		e.Delivery, e.Reason = m.Deliveries, m.Reason
		if room -= int64(e.size()); room < 0 {
			return false, fmt.Errorf("%w: dead letters may take half of the %d bytes of stream %s", pubsub.ErrFull, p.maxBytes, p.stream)
		}
		number, err := p.writeLetter(ctx, &e)
		if err != nil {
			return false, err
		}
		p.state.AddLetter(m.Offset, number)
		p.stored = append(p.stored, number)
	}
	return false, nil
}

func (p *progress) writeLetter(ctx context.Context, e *entry) (number uint64, _ error) {
	for i, m := range splitFrames(p.subject("letter", rand.Text()[:16]), encodeStored(e.letterFields), p.broker.partSize()) {
		sequence, err := p.broker.store(ctx, p.stream, m, p.broker.config.Timeout)
		if err != nil {
			return 0, err
		}
		if i == 0 {
			number = sequence
		}
	}
	return number, nil
}

// readLetter returns ErrDeleted if an operator has deleted the copy.
func (p *progress) readLetter(ctx context.Context, number uint64) (entry, error) {
	e := entry{letter: number}
	r, err := p.letters.get(ctx, number, p.state.LastLetter()+1)
	if err != nil {
		return e, err
	}
	if p.isPartitionedLetter(r) {
		e.DeadLetter, _ = r.decode(p.topic) // a corrupt letter keeps what can be read
		return e, nil
	}
	var frames assembly
	for {
		if complete, err := frames.add(r.data); err != nil {
			return e, fmt.Errorf("message %d of stream %s: %w", r.sequence, p.stream, err)
		} else if complete {
			err := decodeStored(p.stream, number, frames.data, e.letterFields)
			return e, err
		}
		r, err = p.broker.getRecord(ctx, p.stream, fields{"seq": r.sequence + 1, "next_by_subj": r.subject})
		if errors.Is(err, pubsub.ErrNotFound) {
			return e, fmt.Errorf("%w: stream %s does not find the rest of message %d", ErrUnavailable, p.stream, number)
		} else if err != nil {
			return e, err
		}
	}
}

// visitLetters lists, redelivers or discards the first dead letters of a range.
func (p *progress) visitLetters(ctx context.Context, q *request, r *response) error {
	all := p.state.Letters()
	from, _ := slices.BinarySearch(all, q.from)
	end, _ := slices.BinarySearch(all, max(q.end, q.from))
	start, size, firstNeeded := time.Now(), 0, p.state.FirstNeededOffset()
	for i, number := range slices.Clone(all[from:min(end, from+batchMessages+1)]) {
		if i == batchMessages || size > batchBytes || i > 0 && time.Since(start) > 5*maxStepTime {
			r.next = number
			return nil
		}
		if q.op == opDiscard {
			p.state.Discard(number)
			r.count++
			continue
		}
		switch e, err := p.readLetter(ctx, number); {
		case errors.Is(err, pubsub.ErrDeleted):
			p.state.Discard(number)
		case err != nil:
			return err
		case q.op == opRedeliver:
			m := letterMessage(e.DeadLetter, number)
			if err := p.checkOffsetIsFree(ctx, m, firstNeeded); err != nil {
				return err
			}
			p.state.Redeliver(m)
			r.count++
		default:
			r.entries, size = append(r.entries, e), size+e.size()
		}
	}
	r.next = q.end
	return nil
}

// A garbage lists the records that no later state of the group can need.
type garbage struct {
	linksBefore, lettersBefore uint64
	letters                    []uint64 // from lettersBefore on
}

// takeGarbage returns the unused records. The state must be committed.
func (p *progress) takeGarbage() garbage {
	needed := p.state.NeededLetters()
	g := garbage{linksBefore: p.journal.snapshot}
	if len(needed) > 0 {
		g.lettersBefore = needed[0]
	} else if len(p.stored) > 0 {
		g.lettersBefore = p.journal.last
	} else {
		g.lettersBefore = p.state.LastLetter() + 1
	}
	if len(needed) < len(p.stored) {
		g.letters = slices.DeleteFunc(p.stored, func(number uint64) bool {
			_, isNeeded := slices.BinarySearch(needed, number)
			return isNeeded || number < g.lettersBefore
		})
	}
	p.stored = needed
	return g
}

// deleteGarbage deletes the records of unused that are not in done.
func (g *storedGroup) deleteGarbage(ctx context.Context, unused, done garbage) error {
	if unused.linksBefore > done.linksBefore {
		if _, err := g.purgeBefore(ctx, g.subject("journal"), unused.linksBefore); err != nil {
			return err
		}
	}
	if unused.lettersBefore > done.lettersBefore {
		if _, err := g.purgeBefore(ctx, g.subject("*", "*"), unused.lettersBefore); err != nil {
			return err
		}
	}
	for _, number := range unused.letters {
		r, err := g.broker.getRecord(ctx, g.stream, fields{"seq": number})
		switch {
		case err != nil:
		case g.isPartitionedLetter(r):
			_, err = g.purgeBefore(ctx, r.subject, number+1)
		case r.subject == g.subject("letter", lastToken(r.subject)):
			_, err = g.purgeBefore(ctx, r.subject, math.MaxInt64)
		}
		if ignore(pubsub.ErrNotFound, err) != nil {
			return err
		}
	}
	return nil
}
