package table

// A packer makes leaves of the records of a snapshot. It ends a leaf where that is full, and where one of the
// old tree ends. So it meets each old leaf whose rows have not changed, and takes that instead of a copy.
type packer struct {
	old    *tree
	leaves []*leaf

	// These describe the leaf that has begun.
	data       []byte
	bytes      int64 // as MaxBytes counts them
	same, next *leaf // the old leaf in its place, and the one after that; either can be nil
}

// add takes the content of a record that has passed checkRecord, and the results of that.
func (p *packer) add(content, key []byte, size int64) {
	reachesNext := p.next != nil && string(key) >= p.next.first
	if reachesNext || p.bytes+size > leafBytes {
		p.endLeaf()
	}
	if p.bytes == 0 {
		p.same, p.next = p.old.around(string(key))
	}
	p.data = appendRecord(p.data, content)
	p.bytes += size
}

// endLeaf adds the leaf that has begun, if there is one.
func (p *packer) endLeaf() {
	if p.bytes == 0 {
		return
	}
	l := p.same
	if l == nil || l.data != string(p.data) {
		l = newLeaf(string(p.data))
	}
	p.leaves = append(p.leaves, l)
	p.data = p.data[:0]
	p.bytes = 0
}
