package table

// A packer makes leaves of the records of a snapshot. It ends a leaf where that is full, and where one of the
// old tree ends. So it meets each old leaf whose rows have not changed, and takes that instead of a copy.
type packer struct {
	old    *tree
	leaves []*leaf
	copied *leaf // the last of them, unless that is an old one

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
	if l := p.same; l == nil || l.data != string(p.data) {
		p.addCopy()
	} else {
		p.leaves = append(p.leaves, l)
		p.copied = nil
	}
	p.data = p.data[:0]
	p.bytes = 0
}

// addCopy joins changed neighbours that fit into one leaf. Otherwise each snapshot could only add ends of leaves.
func (p *packer) addCopy() {
	var before string
	if p.copied != nil && p.copied.bytes+p.bytes <= leafBytes {
		before = p.copied.data
		p.leaves = p.leaves[:len(p.leaves)-1]
	}
	p.copied = newLeaf(before + string(p.data))
	p.leaves = append(p.leaves, p.copied)
}
