package bolt

import (
	"fmt"
	"runtime"
	"time"

	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/quorum"
)

// A batch is the writes of one commit.
type batch struct {
	writes []write
	done   chan struct{}
	err    error // valid when done is closed
}

type write struct {
	bucket, key string
	value       []byte // nil deletes the key
	afterScan   bool   // the value is the state of a node that knows about any lost records
}

// write adds a write to the next batch and waits for its commit. The first writer of a
// batch commits it.
func (s *Storage) write(w write) error {
	if len(w.key) < 1 || len(w.key) > quorum.MaxKey {
		return fmt.Errorf("%w: key has %d bytes: must have 1 to %d", quorum.ErrInvalid, len(w.key), quorum.MaxKey)
	}
	if err := s.recentRefusal(); err != nil && w.bucket == recordsBucket && w.value != nil {
		return err
	}
	s.mu.Lock()
	first := s.next == nil
	if first {
		s.next = &batch{done: make(chan struct{})}
	}
	b := s.next
	b.writes = append(b.writes, w)
	s.mu.Unlock()
	if first {
		s.commit(b)
	}
	<-b.done
	return b.err
}

// refusalTime is how long new records fail after a failed commit, without a commit of their own.
// After each failure, as on a full disk, bbolt reads all pages to find the free ones again.
const refusalTime = time.Second

// A refusal is the error of a commit that has changed nothing.
type refusal struct {
	err error
	at  time.Time
}

func (s *Storage) recentRefusal() error {
	if r := s.refusal.Load(); r != nil && time.Since(r.at) < refusalTime {
		return r.err
	}
	return nil
}

func (s *Storage) commit(b *batch) {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	runtime.Gosched() // lets the other writers that are ready share this commit
	s.mu.Lock()
	s.next = nil
	s.mu.Unlock()
	b.err = s.use(func() error { return s.update(b.apply) })
	close(b.done)
}

// update commits the changes of f, together with the new summary.
func (s *Storage) update(f func(*bbolt.Tx, *summary) error) error {
	// After a panic, DB.Update would read the damaged pages again, on a goroutine of its own.
	tx, err := s.db.Begin(true)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after Commit
	const maxGrowth = 16 << 20
	s.db.AllocSize = int(min(tx.Size(), maxGrowth))
	next := s.summary
	if err := f(tx, &next); err != nil {
		return err
	}
	if err := next.save(tx); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		// Before its meta page, a commit writes only to free pages, so its failure does no harm.
		if s.lastCommit() != s.summary.Commit {
			s.fail(fmt.Errorf("an earlier write has failed, and may be on the disk or not: %w", err))
		} else {
			s.refusal.Store(&refusal{s.withPath(err), time.Now()})
		}
		return err
	}
	s.summary = next
	return nil
}

// lastCommit returns the ID of the commit that readers see, or 0 if the file cannot be read.
func (s *Storage) lastCommit() (id uint64) {
	_ = s.db.View(func(tx *bbolt.Tx) error {
		id = uint64(tx.ID())
		return nil
	})
	return id
}

func (b *batch) apply(tx *bbolt.Tx, s *summary) (err error) {
	if _, err := readValue(tx, stateBucket, summaryKey); err != nil { // every commit writes it
		return err
	}
	for _, w := range b.writes {
		if err := w.checkPages(tx); err != nil {
			return err
		}
		bucket, key := tx.Bucket([]byte(w.bucket)), []byte(w.key)
		s.toggle(w.bucket, key, bucket.Get(key))
		s.toggle(w.bucket, key, w.value)
		s.Incomplete = s.Incomplete && !w.afterScan
		if w.value == nil {
			err = bucket.Delete(key)
		} else {
			err = bucket.Put(key, w.value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
