package kafka

import (
	"maps"
	"slices"
)

// A replay finds the unsettled records while a new owner reads the range of a checkpoint again.
// It needs the records in order, because the checkpoint does not have the keys of its heads.
type replay struct {
	checkpoint checkpoint
	seen       int             // how many of its heads were found
	keys       map[string]bool // of those heads

	// settled has the settled heads whose keys may have more records in the rest of the range.
	// Commits still list them, because those records would otherwise count as settled.
	settled map[*keyQueue]listedHead
}

func newReplay(c checkpoint) *replay {
	return &replay{checkpoint: c, keys: map[string]bool{}, settled: map[*keyQueue]listedHead{}}
}

// rest returns the checkpoint without the heads that the partition has. Its heads are not sorted.
func (p *replay) rest() checkpoint {
	c := p.checkpoint
	c.heads = slices.AppendSeq(slices.Clone(c.heads[p.seen:]), maps.Values(p.settled))
	return c
}

// covers reports whether the replay can tell if the next record is settled. After a head that
// retention or compaction has deleted it cannot, because any record may have the key of that head.
func (p *replay) covers(r *record) bool {
	c := p.checkpoint
	if c.epoch != noEpoch && r.epoch > c.epoch { // it has taken the offset of a lost record
		return false
	}
	return c.offset() <= r.offset && r.offset < c.end && r.offset <= c.offsetOf(p.seen)
}

// isUnsettled takes the next record, which the replay must cover. It restores the deliveries of a head.
func (p *replay) isUnsettled(r *record) bool {
	if r.offset != p.checkpoint.offsetOf(p.seen) {
		return p.keys[r.key]
	}
	r.deliveries = int(p.checkpoint.heads[p.seen].deliveries)
	p.seen++
	if r.key != "" {
		p.keys[r.key] = true
	}
	return true
}

// missingBefore returns how many heads should have come before an offset.
func (p *replay) missingBefore(offset int64) (n int) {
	for _, h := range p.checkpoint.heads[p.seen:] {
		if h.offset < offset {
			n++
		}
	}
	return n
}
