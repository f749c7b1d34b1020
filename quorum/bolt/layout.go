package bolt

import (
	"bytes"

	"github.com/parley-go/parley/quorum"
)

// A treePage is a branch or a leaf, which may be damaged. pages.go describes its layout.
type treePage []byte

func (p treePage) isLeaf() bool      { return uint16At(p, 8) == leafPage }
func (p treePage) len() int          { return int(uint16At(p, 10)) }
func (p treePage) dataStart() uint64 { return elementOffset(p.len()) }

func elementOffset(i int) uint64 { return pageHeaderSize + uint64(i)*elementSize }

func (p treePage) hasValidHeader() bool {
	return len(p) >= pageHeaderSize && (p.isLeaf() || uint16At(p, 8) == branchPage) && p.dataStart() <= uint64(len(p))
}

// bounds returns where the key and the value of an element begin, and where they end. ok reports
// whether that is possible.
func (p treePage) bounds(i int) (key, value, end uint64, ok bool) {
	at := elementOffset(i)
	e := p[at:][:elementSize]
	offset, keySize, valueSize := uint32At(e, 0), uint32At(e, 4), uint64(0)
	if p.isLeaf() {
		offset, keySize, valueSize = uint32At(e, 4), uint32At(e, 8), uint32At(e, 12)
	}
	key = at + offset
	end = key + keySize + valueSize
	return key, key + keySize, end, end <= uint64(len(p)) && keySize > 0 && keySize <= quorum.MaxKey
}

// element returns an element whose bounds are possible.
func (p treePage) element(i int) element {
	key, value, end, _ := p.bounds(i)
	if p.isLeaf() {
		return element{key: p[key:value], value: p[value:end], flags: uint32At(p, elementOffset(i))}
	}
	return element{key: p[key:value], child: uint64At(p, elementOffset(i)+8)}
}

// readableElements returns the elements whose bounds are possible.
func (p treePage) readableElements() []element {
	if !p.hasValidHeader() {
		return nil
	}
	elements := make([]element, 0, p.len())
	for i := range p.len() {
		if _, _, _, ok := p.bounds(i); ok {
			elements = append(elements, p.element(i))
		}
	}
	return elements
}

// checkLayout checks that all elements lie inside of the page, and that their data has no gaps.
func (p treePage) checkLayout() error {
	if !p.hasValidHeader() {
		return errDamagedPage
	}
	next := p.dataStart()
	for i := range p.len() {
		start, _, end, ok := p.bounds(i)
		if !ok || start != next {
			return errDamagedPage
		}
		next = end
	}
	// Only a leaf can be empty, and then only zeros follow its header.
	if p.len() == 0 && (!p.isLeaf() || len(bytes.TrimLeft(p[next:], "\x00")) > 0) {
		return errDamagedPage
	}
	return nil
}
