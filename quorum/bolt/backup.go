package bolt

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/internal/disk"
)

// WriteTo writes a consistent copy of the file to w, and returns its size. Reads and writes
// go on in the meantime, but the file grows, because it cannot reuse space.
//
// If most of the file is free space, the copy leaves that out, provided that the directory
// has room for a temporary copy.
func (s *Storage) WriteTo(w io.Writer) (n int64, err error) {
	writeTo := func(tx *bbolt.Tx) (err error) {
		n, err = tx.WriteTo(w)
		return err
	}
	err = s.view(func(tx *bbolt.Tx) error {
		const minSaving = 1 << 20
		stats := s.db.Stats()
		if free := int64(stats.FreePageN+stats.PendingPageN) * int64(s.pageSize); free < max(minSaving, tx.Size()/2) {
			return writeTo(tx)
		}
		b, remove, err := newTempBuilder(s.path)
		if err != nil {
			return writeTo(tx)
		}
		defer remove()
		if !b.copyAll(tx) {
			remove()
			return writeTo(tx)
		}
		return b.db.View(writeTo)
	})
	return n, err
}

// newTempBuilder returns a builder for a temporary file next to path. remove closes and
// removes it, and may be called more than once.
func newTempBuilder(path string) (b *builder, remove func(), err error) {
	temp, err := os.CreateTemp(disk.DirOf(path), filepath.Base(path)+".copy-")
	if err != nil {
		return nil, nil, err
	}
	_ = temp.Close()
	b, err = newBuilder(temp.Name())
	_ = os.Remove(temp.Name()) // so that a crash leaves nothing behind; fails on Windows
	return b, func() { _, _ = b.db.Close(), os.Remove(temp.Name()) }, err
}

// copyAll copies the values of a transaction, and reports whether the copy matches its summary.
func (b *builder) copyAll(tx *bbolt.Tx) bool {
	encoded, summaryErr := readValue(tx, stateBucket, summaryKey)
	state, stateErr := readValue(tx, stateBucket, stateKey)
	records, recordsErr := openTree(tx, recordsBucket)
	want, err := decodeSummary(encoded)
	if errors.Join(summaryErr, stateErr, recordsErr, err) != nil {
		return false
	}
	b.summary.Incomplete = want.Incomplete
	b.add(stateBucket, []byte(stateKey), state)
	err = records.ascend(nil, func(e element) bool {
		b.add(recordsBucket, e.key, e.value)
		return true
	})
	return err == nil && b.flush() == nil && b.summary.Values == want.Values
}
