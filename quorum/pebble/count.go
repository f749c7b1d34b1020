package pebble

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"
	logfile "github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/parley-go/parley/quorum"
)

// Pebble takes damage in the last block of its log, or anywhere in its list of tables, for the end
// of that file, and does not miss a deleted log. To notice that, each commit adds 1 to a count in
// the database, which therefore says how many commits it still has.

// countFile has the count, and the same with all bits inverted. It is written after each commit
// and not synced. So it may be too low after a crash, but is never too high.
const countFile = "COMMITS"

// A commitCount is the open countFile. It is not safe for concurrent use.
type commitCount struct {
	file vfs.File
	n    uint64
}

func (c *commitCount) open(files vfs.FS, dir string) (err error) {
	if c.file, err = files.OpenReadWrite(files.PathJoin(dir, countFile), vfs.WriteCategoryUnspecified); err != nil {
		return err
	}
	var data [16]byte
	if _, err := c.file.ReadAt(data[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if n := binary.BigEndian.Uint64(data[:]); n == ^binary.BigEndian.Uint64(data[8:]) {
		c.n = n
	}
	return nil
}

func (c *commitCount) set(n uint64) error {
	c.n = n
	_, err := c.file.WriteAt(binary.BigEndian.AppendUint64(encodeCount(n), ^n), 0)
	return err
}

// compare takes the count of a database, unless that has lost commits which the node does not
// know about.
func (c *commitCount) compare(db *pebble.DB, lossIsKnown bool) error {
	var found sumOfCounts
	switch err := readValue(db, []byte{countTag}, found.MergeNewer); {
	case err != nil:
		return err
	case uint64(found) >= c.n:
		c.n = uint64(found)
		return nil
	case !lossIsKnown:
		return fmt.Errorf("%w: %d of %d commits are missing, because a log or the list of tables is damaged or deleted: when the other members are ready, start the node with an empty directory",
			quorum.ErrCorrupt, c.n-uint64(found), c.n)
	}
	return errors.Join(c.set(uint64(found)), c.file.Sync())
}

// checkListOfTables compares the count without changing the directory, if the list of tables ends
// in a bad record. Pebble would delete the tables that the rest of the list names.
func (s *Storage) checkListOfTables(options *pebble.Options) error {
	found, err := pebble.Peek(s.dir, s.files)
	if err != nil || !found.Exists {
		return err
	}
	file, err := s.files.Open(found.ManifestFilename)
	if err != nil {
		return err
	}
	defer file.Close()
	if hasOnlyGoodRecords(file) {
		return nil
	}
	readOnly := options.Clone()
	readOnly.ReadOnly = true
	db, err := pebble.Open(s.dir, readOnly)
	if err != nil {
		return fmt.Errorf("%w: the list of tables is damaged: %w", quorum.ErrCorrupt, err)
	}
	known := commitCount{n: s.count.n}
	return errors.Join(known.compare(db, false), db.Close())
}

func hasOnlyGoodRecords(file io.Reader) bool {
	for records := logfile.NewReader(file, 0); ; {
		r, err := records.Next()
		if err != nil {
			return errors.Is(err, io.EOF)
		}
		if _, err := io.Copy(io.Discard, r); err != nil {
			return false
		}
	}
}

func encodeCount(n uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 0, 16), n) }

// countMerger adds counts. Pebble saves its name.
var countMerger = &pebble.Merger{Name: "parley.count", Merge: func(_, value []byte) (pebble.ValueMerger, error) {
	sum := new(sumOfCounts)
	return sum, sum.MergeNewer(value)
}}

// A sumOfCounts is a pebble.ValueMerger.
type sumOfCounts uint64

func (s *sumOfCounts) MergeNewer(value []byte) error {
	if len(value) != 8 {
		return fmt.Errorf("%w: the count of commits", quorum.ErrCorrupt)
	}
	*s += sumOfCounts(binary.BigEndian.Uint64(value))
	return nil
}

func (s *sumOfCounts) MergeOlder(value []byte) error { return s.MergeNewer(value) }

func (s *sumOfCounts) Finish(bool) ([]byte, io.Closer, error) {
	return encodeCount(uint64(*s)), nil, nil
}
