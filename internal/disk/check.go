package disk

import (
	"cmp"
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
	id   ID
	size atomic.Int64
	head uint32      // CRC of the first bytes
	open atomic.Bool // for writing

	anyFile bool        // may have the name
	wasLost atomic.Bool // so it may have a blocker
}

// headSize is the number of bytes by which a closed file is recognized if its ID has changed.
const headSize = 512

// A writtenFile is a tracked file that is open for writing.
type writtenFile struct {
	File
	tracked     *trackedFile
	countsLinks bool // some file systems say of every file that it has no name
}

func (f writtenFile) Unlinked() bool { return f.countsLinks && f.File.Unlinked() }

func (f writtenFile) Allocate(size int64) error {
	err := f.File.Allocate(size)
	if now, sizeErr := f.Size(); sizeErr == nil {
		f.tracked.size.Store(now)
	}
	return err
}

func (f writtenFile) Close() error {
	f.tracked.open.Store(false)
	return f.File.Close()
}

// Track makes Check look at a file that no longer changes, until it is renamed or removed. It does
// nothing unless fsys is a *Watched.
func Track(fsys FS, name string) error {
	w, ok := fsys.(*Watched)
	if !ok {
		return nil
	}
	tracked, err := w.describeClosed(name)
	if err == nil {
		w.swap(name, tracked)
	}
	return err
}

// TrackName is like Track for a file that is written without w. If the file stays open, Check
// verifies that the name leads to it. Otherwise Check verifies only that the name exists.
func (w *Watched) TrackName(name string, staysOpen bool) error {
	info, err := at(w, w.FS.Stat, name)
	if err != nil {
		return err
	}
	tracked := &trackedFile{id: info.ID, anyFile: !staysOpen}
	tracked.open.Store(staysOpen)
	w.swap(name, tracked)
	return nil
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

func (w *Watched) describeClosed(name string) (*trackedFile, error) {
	f, err := w.Open(name)
	if err != nil {
		return nil, err
	}
	tracked, err := w.describe(name, f)
	return tracked, errors.Join(err, f.Close())
}

func (w *Watched) describe(name string, f File) (*trackedFile, error) {
	info, err := at(w, w.FS.Stat, name)
	if err != nil {
		return nil, err
	}
	head := make([]byte, min(info.Size, headSize))
	if err := ReadFull(f, head, 0); err != nil {
		return nil, err
	}
	tracked := &trackedFile{id: info.ID, head: crc32.ChecksumIEEE(head)}
	tracked.size.Store(info.Size)
	return tracked, nil
}

// Check returns ErrLost if the directory or a tracked file was deleted, moved or replaced. A copy
// may take the place of a closed file. Other errors mean that Check could not find out.
//
// A log that has lost its last file looks like a shorter log. So if a file that is open for writing
// is lost, and earlier files remain, Check creates an empty file with the name of its successor.
// The log cannot be opened with that blocker. The real successor replaces it, and Check removes it
// if the lost file returns.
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

func (w *Watched) checkFiles(base string, files map[string]*trackedFile) (first error) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		tracked := files[name]
		err := w.checkFile(base, name, tracked)
		if !w.isTracked(name, tracked) { // the store itself has taken the name
			continue
		}
		if tracked.open.Load() {
			err = errors.Join(err, w.updateBlocker(name, tracked, err))
		}
		first = cmp.Or(first, err)
	}
	return first
}

// End must be called before the store closes its files. It creates the blockers that Check would
// create. Afterwards Check ignores all files, because another store may open the directory.
func (w *Watched) End() {
	w.mu.Lock()
	maps.DeleteFunc(w.files, func(_ string, tracked *trackedFile) bool { return !tracked.open.Load() })
	w.checkedAt = time.Time{}
	w.mu.Unlock()
	_ = w.Check() // the data is not in more danger by Close, so that succeeds
	w.renaming.Lock()
	defer w.renaming.Unlock()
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
	open := tracked.open.Load()
	info, err := w.FS.Stat(filepath.Join(base, name))
	switch {
	case isMissing(err):
		return Lost(name)
	case err != nil:
		return err
	case tracked.anyFile, info.ID == tracked.id && (open || info.Size == tracked.size.Load()):
		return nil
	case open || info.Size != tracked.size.Load():
		return Lost(name)
	}
	// This may be a copy. Also, some file systems give a closed file a new ID at any time.
	found, err := w.describeClosed(name)
	if err == nil && found.head != tracked.head {
		return Lost(name)
	}
	return err
}

// updateBlocker creates or removes the blocker for an open file. state is the result of checkFile.
func (w *Watched) updateBlocker(name string, tracked *trackedFile, state error) error {
	if state == nil && !tracked.wasLost.Load() {
		return nil // without waiting for Rename
	}
	tracked.wasLost.Store(true)
	w.renaming.Lock()
	defer w.renaming.Unlock()
	blocker, exists := w.blockers[name]
	switch {
	case !w.isTracked(name, tracked):
		return nil
	case exists && state == nil:
		if err := w.Remove(blocker); err != nil && !WasMissing(err) {
			return err
		}
		delete(w.blockers, name)
		return w.SyncDir(filepath.Dir(name))
	case !exists && errors.Is(state, ErrLost):
		return w.createBlocker(name)
	}
	return nil
}

func (w *Watched) createBlocker(name string) error {
	dir, blocker := filepath.Dir(name), w.successor(name)
	names, err := w.List(dir)
	if err != nil && !isMissing(err) {
		return err
	}
	sameKind := func(other string) bool { return filepath.Ext(other) == filepath.Ext(name) }
	if blocker == "" || !slices.ContainsFunc(names, sameKind) || slices.Contains(names, filepath.Base(blocker)) {
		return nil
	}
	f, err := w.Create(blocker)
	if err != nil {
		return err
	}
	w.blockers[name] = blocker
	return errors.Join(f.Close(), w.SyncDir(dir))
}

// forgetBlocker notes that a file of the store has this name now. The caller holds renaming.
func (w *Watched) forgetBlocker(name string) {
	maps.DeleteFunc(w.blockers, func(_, blocker string) bool { return blocker == name })
}
