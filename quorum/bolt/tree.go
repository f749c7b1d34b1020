package bolt

import (
	"bytes"
	"fmt"
	"sort"
	"unsafe"

	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/quorum"
)

// errDamagedPage stops all use of the file, because writes could go to the wrong pages.
var errDamagedPage = fmt.Errorf("%w: a page is damaged: open the file again to repair it", quorum.ErrCorrupt)

// A tree is a bucket as it was when a transaction began. It checks the pages that it uses,
// because they may have been damaged since Open. In a cursor of bbolt, a cycle of pages
// overflows the stack, which ends the process. Methods fail only with errDamagedPage.
type tree struct {
	file     []byte
	pageSize uint64
	root     treePage
}

// openTree returns a bucket. It and its elements are valid until the transaction commits or ends.
func openTree(tx *bbolt.Tx, bucket string) (t tree, err error) {
	// Data is the address at which bbolt has mapped the file, outside of Go's heap.
	info := tx.DB().Info()
	t.file, t.pageSize = unsafe.Slice(*(**byte)(unsafe.Pointer(&info.Data)), tx.Size()), uint64(info.PageSize)
	if t.root, err = t.page(uint64(tx.Cursor().Bucket().Root())); err != nil {
		return t, err
	}
	value, err := t.get([]byte(bucket))
	if err != nil || len(value) < bucketHeaderSize {
		return t, errDamagedPage
	}
	if id := uint64At(value, 0); id != 0 {
		t.root, err = t.page(id)
		return t, err
	}
	t.root = value[bucketHeaderSize:]
	return t, t.root.checkLayout()
}

func (t tree) page(id uint64) (treePage, error) {
	if id < metaPages || id >= uint64(len(t.file))/t.pageSize {
		return nil, errDamagedPage
	}
	rest := t.file[id*t.pageSize:]
	size := (1 + uint32At(rest, 12)) * t.pageSize
	if uint64At(rest, 0) != id || size > min(uint64(len(rest)), maxTreePage) {
		return nil, errDamagedPage
	}
	p := treePage(rest[:size])
	return p, p.checkLayout()
}

func (t tree) child(branch treePage, i int) (treePage, error) {
	e := branch.element(i)
	p, err := t.page(e.child)
	if err != nil || p.len() == 0 || !bytes.Equal(p.element(0).key, e.key) {
		return nil, errDamagedPage
	}
	return p, nil
}

// descend follows the branches to a leaf. next is the first key of the next leaf, and above
// key, or nil. With siblings, it also checks the pages on both sides of the path.
func (t tree) descend(key []byte, siblings bool) (leaf treePage, next []byte, err error) {
	p := t.root
	for range maxDepth {
		if p.isLeaf() {
			return p, next, nil
		}
		i := sort.Search(p.len()-1, func(i int) bool { return bytes.Compare(p.element(i+1).key, key) > 0 })
		if i+1 < p.len() {
			next = p.element(i + 1).key
		}
		if siblings {
			_, leftErr := t.child(p, max(i-1, 0))
			if _, rightErr := t.child(p, min(i+1, p.len()-1)); leftErr != nil || rightErr != nil {
				break
			}
		}
		if p, err = t.child(p, i); err != nil {
			break
		}
	}
	return nil, nil, errDamagedPage
}

// leafAt is like descend, for a key with which a leaf must begin.
func (t tree) leafAt(first []byte) (leaf treePage, next []byte, err error) {
	leaf, next, err = t.descend(first, false)
	if err == nil && !bytes.Equal(leaf.element(0).key, first) {
		err = errDamagedPage
	}
	return leaf, next, err
}

// get returns the value of a key, or nil.
func (t tree) get(key []byte) ([]byte, error) {
	leaf, next, err := t.descend(key, false)
	if err != nil {
		return nil, err
	}
	i, found := sort.Find(leaf.len(), func(i int) int { return bytes.Compare(key, leaf.element(i).key) })
	if found {
		return leaf.element(i).value, nil
	}
	if i == leaf.len() && next != nil { // if next is damaged, the key may be in that leaf
		_, _, err = t.leafAt(next)
	}
	return nil, err
}

// ascend visits the elements from a key on, until visit returns false.
func (t tree) ascend(from []byte, visit func(element) bool) error {
	var previous []byte
	leaf, next, err := t.descend(from, false)
	for ; err == nil; leaf, next, err = t.leafAt(next) {
		for i := range leaf.len() {
			e := leaf.element(i)
			if bytes.Compare(previous, e.key) >= 0 {
				return errDamagedPage
			}
			if previous = e.key; bytes.Compare(e.key, from) >= 0 && !visit(e) {
				return nil
			}
		}
		if next == nil {
			break
		}
	}
	return err
}

// readValue returns the value that a key had when the transaction began, or nil.
func readValue(tx *bbolt.Tx, bucket, key string) ([]byte, error) {
	t, err := openTree(tx, bucket)
	if err != nil {
		return nil, err
	}
	return t.get([]byte(key))
}

// checkPages checks the pages that bbolt will use for a write.
func (w write) checkPages(tx *bbolt.Tx) error {
	t, err := openTree(tx, w.bucket)
	if err == nil {
		_, err = t.get([]byte(w.key))
	}
	if err == nil && w.value == nil { // a deletion can merge pages
		_, _, err = t.descend([]byte(w.key), true)
	}
	return err
}
