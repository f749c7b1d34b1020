package bolt

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/internal/disk"
)

// rebuild replaces a damaged file with one that has its readable values, and returns the new
// summary. The damaged file stays under another name. After a crash, the path has one of the two.
func rebuild(path string, c Config, checked checkResult) (s summary, err error) {
	files, temp := disk.OS{}, path+".rebuild"
	lock, err := files.Lock(temp + ".lock")
	if err != nil {
		return s, err
	}
	defer lock.Close()
	if err := os.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	defer func() { _ = os.Remove(temp) }() // exists only after an error
	b, err := newBuilder(temp)
	if err != nil {
		return s, err
	}
	b.summary.Incomplete = checked.found.Incomplete
	again, err := checkPath(path, c, func(bucket string, e element) {
		// A misplaced record may be from a free page, and deleted long ago.
		if checked.complete || !e.misplaced && hasChecksum(e.key, e.value) {
			b.add(bucket, e.key, e.value)
		}
	})
	if err := errors.Join(err, b.flush(), b.db.Sync(), b.db.Close()); err != nil {
		return s, err
	}
	if again != checked {
		return s, errors.New("it has changed since it was checked")
	}
	if err := os.Link(path, path+".damaged-"+time.Now().UTC().Format("20060102-150405.000000")); err != nil {
		return s, err
	}
	if err := files.SyncDir(disk.DirOf(path)); err != nil {
		return s, err
	}
	return b.summary, files.Rename(temp, path)
}

// A builder fills a new file, without syncs. It keeps its first error.
type builder struct {
	db      *bbolt.DB
	summary summary
	pending batch
	size    int // of pending, in bytes
	err     error
}

func newBuilder(path string) (*builder, error) {
	options := writeOptions()
	options.NoSync = true
	db, err := openDB(path, options)
	if err != nil {
		return nil, err
	}
	return &builder{db: db, err: db.Update(createBuckets)}, nil
}

// add keeps the value until the next flush.
func (b *builder) add(bucket string, key, value []byte) {
	const commitSize = 4 << 20
	b.pending.writes = append(b.pending.writes, write{bucket: bucket, key: string(key), value: value})
	if b.size += len(key) + len(value); b.size >= commitSize {
		b.err = b.flush()
	}
}

// flush commits the pending values.
func (b *builder) flush() error {
	pending := b.pending
	b.pending, b.size = batch{}, 0
	if b.err != nil {
		return b.err
	}
	return b.db.Update(func(tx *bbolt.Tx) error {
		tx.Bucket([]byte(recordsBucket)).FillPercent = 0.9 // because the keys arrive in order
		return errors.Join(pending.apply(tx, &b.summary), b.summary.save(tx))
	})
}
