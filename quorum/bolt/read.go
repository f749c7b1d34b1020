package bolt

import (
	"errors"
	"fmt"
	"iter"

	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/quorum"
)

// Get returns the record of key, or a zero Record if there is none. If the record is damaged,
// the error is [quorum.ErrCorrupt] until Put or Delete replaces it.
func (s *Storage) Get(key string) (r quorum.Record, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		value, err := readValue(tx, recordsBucket, key)
		if value != nil {
			r, err = decodeRecord(key, value)
		}
		return err
	})
	return r, err
}

// Scan yields the records, sorted by key. The Storage can be used during the scan.
//
// For a damaged record, Scan yields its key with [quorum.ErrCorrupt], and goes on. If unknown
// records were lost, it first yields that error with an empty key. It does so, also after a
// restart, until SaveState is called after such a scan.
func (s *Storage) Scan() iter.Seq2[quorum.Entry, error] {
	return func(yield func(quorum.Entry, error) bool) {
		if err := s.use(s.reportLoss); err != nil && (!yield(quorum.Entry{}, err) || !errors.Is(err, quorum.ErrCorrupt)) {
			return
		}
		for from := ""; ; {
			chunk, err := s.readChunk(from)
			if err != nil {
				yield(quorum.Entry{}, err)
			}
			if err != nil || len(chunk) == 0 {
				return
			}
			for _, e := range chunk {
				if !yield(e.Entry, e.err) {
					return
				}
			}
			from = chunk[len(chunk)-1].Key + "\x00"
		}
	}
}

// reportLoss returns an error if records were lost.
func (s *Storage) reportLoss() error {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if !s.summary.Incomplete {
		return nil
	}
	s.lossReported.Store(true)
	return fmt.Errorf("%w: the file was rebuilt after damage, and records may be missing", quorum.ErrCorrupt)
}

type scannedEntry struct {
	quorum.Entry
	err error // the record is damaged
}

// readChunk returns some records, from the given key on.
func (s *Storage) readChunk(from string) (chunk []scannedEntry, err error) {
	const chunkSize = 64
	err = s.view(func(tx *bbolt.Tx) error {
		records, err := openTree(tx, recordsBucket)
		if err != nil {
			return err
		}
		var decodeErr error
		err = records.ascend([]byte(from), func(e element) bool {
			key := string(e.key)
			r, err := decodeRecord(key, e.value)
			if err != nil && !errors.Is(err, quorum.ErrCorrupt) {
				decodeErr = err
				return false
			}
			chunk = append(chunk, scannedEntry{quorum.Entry{Key: key, Record: r}, s.withPath(err)})
			return len(chunk) < chunkSize
		})
		return errors.Join(err, decodeErr)
	})
	return chunk, err
}
