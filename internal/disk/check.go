package disk

import (
	"errors"
	"hash/crc32"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
)

// A trackedFile is a file that a store needs after a restart.
type trackedFile struct {
	id      ID
	anyFile bool                        // may have the name
	written atomic.Pointer[writtenFile] // nil unless OpenWrite has it open
	closed  atomic.Pointer[sample]      // nil while the file is open, or if it could not be read
}

// A sample is what a copy of a closed file must have in common with it.
type sample struct {
	size   int64
	offset int64
	crc    uint32 // of up to sampleSize bytes at offset
}

const sampleSize = 512

func takeSample(f File, offset int64) (sample, error) {
	size, err := f.Size()
	if err != nil {
		return sample{}, err
	}
	data := make([]byte, min(max(size-offset, 0), sampleSize))
	if len(data) > 0 {
		err = ReadFull(f, data, offset)
	}
	return sample{size: size, offset: offset, crc: crc32.ChecksumIEEE(data)}, err
}

func (w *Watched) readSample(name string, offset int64) (sample, error) {
	f, err := w.Open(name)
	if err != nil {
		return sample{}, err
	}
	s, err := takeSample(f, offset)
	return s, errors.Join(err, f.Close())
}

// A writtenFile is a tracked file that is open for writing. Writes must not overlap.
type writtenFile struct {
	File
	tracked     *trackedFile
	countsLinks bool  // some file systems say of every file that it has no name
	lastWrite   int64 // its offset
}

func (f *writtenFile) Unlinked() bool { return f.countsLinks && f.File.Unlinked() }

func (f *writtenFile) WriteAt(p []byte, offset int64) (int, error) {
	f.lastWrite = offset
	return f.File.WriteAt(p, offset)
}

// Close takes the sample from the last write, which a copy that was made too early lacks.
func (f *writtenFile) Close() error {
	if s, err := takeSample(f.File, f.lastWrite); err == nil {
		f.tracked.closed.Store(&s)
	}
	f.tracked.written.Store(nil)
	return f.File.Close()
}

// Track makes Check look at a file that no longer changes, until it is renamed or removed. It does
// nothing unless fsys is a *Watched.
func Track(fsys FS, name string) {
	w, ok := fsys.(*Watched)
	if !ok {
		return
	}
	tracked := w.describe(name)
	if s, err := w.readSample(name, 0); err == nil {
		tracked.closed.Store(&s)
	}
	w.swap(name, tracked)
}

// TrackName is like Track for a file that is written without w. If the file stays open, Check
// verifies that the name leads to it. Otherwise Check verifies only that the name exists.
func (w *Watched) TrackName(name string, staysOpen bool) {
	tracked := &trackedFile{anyFile: true}
	if staysOpen {
		tracked = w.describe(name)
	}
	w.swap(name, tracked)
}

// Ignore undoes Track.
func Ignore(fsys FS, name string) {
	if w, ok := fsys.(*Watched); ok {
		w.swap(name, nil)
	}
}

// swap sets the tracked file of a name, and returns the one before. Both may be nil.
func (w *Watched) swap(name string, tracked *trackedFile) (before *trackedFile) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before = w.files[name]
	if tracked == nil {
		delete(w.files, name)
	} else {
		w.files[name] = tracked
	}
	return before
}

// describe never fails, because tracking must not fail an operation of the store.
func (w *Watched) describe(name string) *trackedFile {
	info, err := w.FS.Stat(w.resolve(name))
	return &trackedFile{id: info.ID, anyFile: err != nil}
}

// Check returns ErrLost if no directory is at the path, or if a tracked file was deleted, moved or
// replaced. A complete copy may take the place of a closed file. Other errors mean that Check could
// not find out. Check changes nothing on the disk.
func (w *Watched) Check() error {
	base, err := w.Locate("")
	if err != nil {
		return err
	}
	w.mu.Lock()
	if len(w.files) > manyFiles && time.Since(w.checkedAt) < manyFilesPause {
		defer w.mu.Unlock()
		return w.checked
	}
	files := maps.Clone(w.files)
	w.mu.Unlock()
	err = w.checkFiles(base, files)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checked, w.checkedAt = err, time.Now()
	return err
}

// Check looks at so many files only once in manyFilesPause, because each one needs a system call.
const (
	manyFiles      = 500
	manyFilesPause = 10 * time.Second
)

func (w *Watched) checkFiles(base string, files map[string]*trackedFile) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err := w.checkFile(base, name, files[name])
		if err != nil && w.isTracked(name, files[name]) { // else the store itself has taken the name
			return err
		}
	}
	return nil
}

// End makes Check ignore all files, because another store may open the directory.
func (w *Watched) End() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.files)
}

func (w *Watched) isTracked(name string, tracked *trackedFile) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.files[name] == tracked
}

func (w *Watched) checkFile(base, name string, tracked *trackedFile) error {
	want := tracked.closed.Load()
	info, err := w.FS.Stat(filepath.Join(base, name))
	switch {
	case isMissing(err):
		return Lost(name)
	case err != nil:
		return err
	case tracked.anyFile, info.ID == tracked.id && (want == nil || info.Size == want.size):
		return nil
	case want == nil:
		return Lost(name)
	}
	// This may be a copy. Also, some file systems give a closed file a new ID at any time.
	found, err := w.readSample(name, want.offset)
	if err == nil && found != *want {
		return Lost(name)
	}
	return err
}
