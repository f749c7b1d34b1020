package kafka

// A replay finds the unsettled records while a new owner reads the range of a checkpoint again.
// It needs the records in order, because the checkpoint does not have the keys of its heads.
type replay struct {
	checkpoint checkpoint
	seen       int             // how many of its heads were found
	keys       map[string]bool // of those heads
}

func newReplay(c checkpoint) *replay { return &replay{checkpoint: c, keys: map[string]bool{}} }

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

// missingBefore returns how many heads should have come before the next record.
func (p *replay) missingBefore(r *record) (n int) {
	for _, h := range p.checkpoint.heads[p.seen:] {
		if h.offset < r.offset {
			n++
		}
	}
	return n
}
