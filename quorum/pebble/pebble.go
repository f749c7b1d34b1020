package pebble

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/internal/hashtree"
)

// A Storage is a [quorum.Storage] in a directory. All methods are safe for concurrent use, but
// two writes of one key must not overlap. Damaged data is reported as [quorum.ErrCorrupt], and use
// after Close as [quorum.ErrClosed].
type Storage struct {
	files   *pausingFS
	watched *watchedFS // nil on other file systems
	dir     string
	lock    io.Closer // may be nil
	db      *pebble.DB

	sums    sums
	entries *entryCache
	loading sync.WaitGroup // of entries
	space   spaceChecker
	commits commitQueue
	count   commitCount  // guarded by commits.running
	fill    memTableFill // guarded by commits.running
	tables  tableErrors

	failure      atomic.Pointer[error] // why the Storage cannot be used any more
	holdsLocks   atomic.Bool           // Pebble has panicked, and may not have released them
	damage       atomic.Pointer[error] // the first that Pebble has found
	incomplete   atomic.Bool           // incompleteFile exists
	lossReported atomic.Bool           // Scan has said so

	inUse  sync.RWMutex // Close locks it, and all other calls share it
	closed bool         // guarded by inUse
}

var _ quorum.Storage = (*Storage)(nil)

// use calls f unless the Storage is closed or has failed. f must not call use. Pebble panics if
// the disk fails a write, and use turns that into an error.
func (s *Storage) use(f func() error) (err error) {
	s.inUse.RLock()
	defer s.inUse.RUnlock()
	defer func() {
		if p := recover(); p != nil {
			if _, ok := p.(fatalError); !ok {
				s.holdsLocks.Store(true)
			}
			err = s.fail(fmt.Errorf("%v", p))
		}
		err = withDirectory(s.dir, err)
	}()
	if s.closed {
		return quorum.ErrClosed
	}
	if failure := s.failure.Load(); failure != nil {
		return *failure
	}
	return f()
}

// fail stops all use, because reads could return writes that are not on the disk.
func (s *Storage) fail(cause error) error {
	err := fmt.Errorf("the database has failed, and the process must restart: %w", cause)
	s.failure.CompareAndSwap(nil, &err)
	return err
}

func withDirectory(dir string, err error) error {
	switch {
	case err == nil:
		return nil
	case pebble.IsCorruptionError(err):
		return fmt.Errorf("pebble: %s: %w: %w", dir, quorum.ErrCorrupt, err)
	}
	return fmt.Errorf("pebble: %s: %w", dir, err)
}

// read calls decode with the value of a key in Pebble, if there is one.
func (s *Storage) read(key []byte, decode func(value []byte) error) error {
	return s.use(func() error { return readValue(s.db, key, decode) })
}

func readValue(db *pebble.DB, key []byte, decode func(value []byte) error) error {
	value, release, err := db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(decode(value), release.Close())
}

// ascend visits the keys in Pebble from lower to below upper, until visit returns false or an error.
func (s *Storage) ascend(lower, upper []byte, visit func(key, value []byte) (bool, error)) error {
	return s.use(func() error { return ascendValues(s.db, lower, upper, visit) })
}

func ascendValues(db *pebble.DB, lower, upper []byte, visit func(key, value []byte) (bool, error)) error {
	if bytes.Compare(lower, upper) >= 0 {
		return nil
	}
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	for more := it.First(); more; more = more && err == nil && it.Next() {
		var value []byte
		if value, err = it.ValueAndErr(); err == nil {
			more, err = visit(it.Key(), value)
		}
	}
	return errors.Join(err, it.Close())
}

// Get returns the record of key, or a zero Record if there is none. If the record is damaged,
// the error is [quorum.ErrCorrupt] until Put or Delete replaces it.
func (s *Storage) Get(key string) (r quorum.Record, err error) {
	err = s.use(func() (err error) {
		if s.entries.mayHave(key) {
			r, err = s.readRecord(key)
		}
		return err
	})
	return r, err
}

// readRecord searches Pebble for the record of key. The caller is in use.
func (s *Storage) readRecord(key string) (r quorum.Record, err error) {
	if s.sums.mayHave(key) {
		err = readValue(s.db, recordKey(key), r.UnmarshalBinary)
	}
	return r, err
}

// Put replaces the record of key.
func (s *Storage) Put(key string, r quorum.Record) error {
	if r.Version.IsZero() {
		return fmt.Errorf("%w: Record.Version is zero", quorum.ErrInvalid)
	}
	encoded, err := r.AppendBinary(make([]byte, 0, 48+len(r.Value)))
	if err != nil {
		return err
	}
	if err := s.use(func() error { return s.checkSpace(r) }); err != nil {
		return err
	}
	return s.replace(key, r, encoded)
}

func (s *Storage) checkSpace(r quorum.Record) error {
	if err := s.files.failure(); err != nil { // the write would wait when the memtables are full
		return err
	}
	if r.Deleted {
		return s.space.check(s.files, s.dir, minFreeForTombstones)
	}
	return s.space.check(s.files, s.dir, minFreeForValues)
}

// Delete removes the record of key, if there is one.
func (s *Storage) Delete(key string) error { return s.replace(key, quorum.Record{}, nil) }

func (s *Storage) replace(key string, r quorum.Record, encoded []byte) error {
	if len(key) < 1 || len(key) > quorum.MaxKey {
		return fmt.Errorf("%w: key has %d bytes: must have 1 to %d", quorum.ErrInvalid, len(key), quorum.MaxKey)
	}
	old, err := index{s}.Get(key)
	if err != nil {
		return err
	}
	return s.commit(change{key: recordKey(key), value: encoded, old: old, entry: entryOf(key, r)})
}

// KeepsExpires reports true; see [quorum.Storage].
func (s *Storage) KeepsExpires() bool { return true }

// Index returns the index of the keys. Only package quorum can use it.
func (s *Storage) Index() hashtree.Index { return index{s} }

// Scan yields the records, sorted by key. The Storage can be used during the scan. It ends at a
// damaged block, with [quorum.ErrCorrupt].
//
// If unknown records were lost, Scan first yields that error with an empty key. It does so, also
// after a restart, until SaveState is called after such a scan.
func (s *Storage) Scan() iter.Seq2[quorum.Entry, error] {
	return func(yield func(quorum.Entry, error) bool) {
		if s.incomplete.Load() {
			s.lossReported.Store(true)
			if !yield(quorum.Entry{}, withDirectory(s.dir, fmt.Errorf("%w: the log was missing, and records may be, too", quorum.ErrCorrupt))) {
				return
			}
		}
		for from, size := "", 1; ; size = min(2*size, 256) { // a node asks only for the first record
			var chunk []quorum.Entry
			err := s.ascendRecords("", from, func(key string, r quorum.Record) bool {
				chunk = append(chunk, quorum.Entry{Key: key, Record: r})
				return len(chunk) < size
			})
			for _, e := range chunk {
				if !yield(e, nil) {
					return
				}
			}
			if err != nil {
				yield(quorum.Entry{}, err)
			}
			if err != nil || len(chunk) < size {
				return
			}
			from = chunk[size-1].Key + "\x00"
		}
	}
}

// ascendRecords visits the records whose keys have the prefix and are not below from.
func (s *Storage) ascendRecords(prefix, from string, visit func(key string, r quorum.Record) bool) error {
	return s.ascend(recordKey(max(prefix, from)), keyAfter(recordKey(prefix)), func(key, value []byte) (bool, error) {
		var r quorum.Record
		if err := r.UnmarshalBinary(value); err != nil {
			return false, err
		}
		return visit(string(key[1:]), r), nil
	})
}

// LoadState returns the state that was saved last, or nil if there is none.
func (s *Storage) LoadState() (state []byte, err error) {
	err = s.read([]byte{stateTag}, func(value []byte) error {
		state = bytes.Clone(value)
		return nil
	})
	return state, err
}

// SaveState replaces the saved state.
func (s *Storage) SaveState(state []byte) error {
	knowsLoss := s.lossReported.Load()
	if err := s.commit(change{key: []byte{stateTag}, value: state}); err != nil {
		return err
	}
	if knowsLoss && s.incomplete.Swap(false) {
		_ = s.files.Remove(s.files.PathJoin(s.dir, incompleteFile)) // if it stays, the node recovers once more
	}
	return nil
}

// Close waits for the calls in progress and closes the directory. Close the store first.
// Close may be called more than once.
func (s *Storage) Close() error {
	defer s.loading.Wait() // which ends at its next use
	s.inUse.Lock()
	defer s.inUse.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	close(s.files.closing)
	if s.holdsLocks.Load() {
		return withDirectory(s.dir, errors.New("the database has failed, and cannot be closed: restart the process"))
	}
	err := errors.Join(s.db.Close(), s.count.file.Close(), s.entries.free())
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}
	return withDirectory(s.dir, err)
}
