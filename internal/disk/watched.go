package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/rng"
)

// Watched is the file system of a store that has one directory. Check tells whether the files of the
// store still have their names. Reads, writes and syncs of open files are not checked.
//
// Watched refuses nothing. The store writes to any directory that is at the path, for example to a
// copy. If there is none, operations that need it return ErrLost.
//
// Watched is safe for concurrent use.
type Watched struct {
	Place
	FS

	mu        sync.Mutex
	files     map[string]*trackedFile
	checked   error // the last result for the files
	checkedAt time.Time
}

// Watch returns the file system for a directory.
func Watch(fsys FS, dir string) *Watched {
	place := Place{fs: fsys, path: filepath.Clean(dir), workDir: workDirFor(fsys, dir), anyID: true}
	return &Watched{Place: place, FS: fsys, files: map[string]*trackedFile{}}
}

// resolve returns the form of a name that is valid in the present working directory.
func (w *Watched) resolve(name string) string {
	if w.workDir != "" {
		name, _ = w.Locate(name) // the operation reports errors
	}
	return name
}

// explain returns ErrLost for an error that a missing directory has caused, and else the error.
func (w *Watched) explain(err error) error {
	if errors.Is(err, fs.ErrNotExist) && w.Gone() {
		return Lost(w.path)
	}
	return err
}

// at calls an operation with the present form of a name.
func at[T any](w *Watched, operation func(name string) (T, error), name string) (T, error) {
	result, err := operation(w.resolve(name))
	return result, w.explain(err)
}

// change is like at, for an operation without a result.
func (w *Watched) change(operation func(name string) error, name string) error {
	return w.explain(operation(w.resolve(name)))
}

// Gone reports whether no directory is at the path.
func (w *Watched) Gone() bool {
	_, err := w.Locate(w.path)
	return errors.Is(err, ErrLost)
}

// Deleted reports whether the directory is gone and was not only moved. A file that is open for
// writing and has no name shows that.
func (w *Watched) Deleted() bool {
	if !w.Gone() {
		return false
	}
	w.mu.Lock()
	files := slices.Collect(maps.Values(w.files)) // any order: a search
	w.mu.Unlock()
	return slices.ContainsFunc(files, func(tracked *trackedFile) bool {
		f := tracked.written.Load()
		return f != nil && f.Unlinked()
	})
}

// MakeDir creates a directory and its parents.
func (w *Watched) MakeDir(dir string) error { return w.change(w.FS.MakeDir, dir) }

// SyncDir syncs the names in a directory.
func (w *Watched) SyncDir(dir string) error { return w.change(w.FS.SyncDir, dir) }

// Stat describes a file or a directory.
func (w *Watched) Stat(name string) (Info, error) { return at(w, w.FS.Stat, name) }

// List returns the names of the files in a directory.
func (w *Watched) List(dir string) ([]string, error) { return at(w, w.FS.List, dir) }

// ListDirs returns the names of the directories in a directory. The file system must be a Tree.
func (w *Watched) ListDirs(dir string) ([]string, error) { return at(w, w.FS.(Tree).ListDirs, dir) }

// Create creates a file, which Check ignores.
func (w *Watched) Create(name string) (File, error) { return at(w, w.FS.Create, name) }

// Open opens a file for reading.
func (w *Watched) Open(name string) (File, error) { return at(w, w.FS.Open, name) }

// OpenWrite opens a file, and tracks it until it is renamed or removed.
func (w *Watched) OpenWrite(name string) (File, error) {
	f, err := at(w, w.FS.OpenWrite, name)
	if err != nil {
		return nil, err
	}
	tracked := w.describe(name)
	written := &writtenFile{File: f, tracked: tracked, countsLinks: !f.Unlinked()}
	tracked.written.Store(written)
	w.swap(name, tracked)
	return written, nil
}

// Rename renames a file. Check ignores it afterwards, and also if it was missing.
func (w *Watched) Rename(from, to string) error {
	err := w.untrack(from, func(from string) error { return w.FS.Rename(from, w.resolve(to)) })
	if err == nil {
		w.swap(to, nil)
	}
	return err
}

// Remove removes a file. It returns nil for a tracked file that is missing.
func (w *Watched) Remove(name string) error {
	w.mu.Lock()
	tracked := w.files[name] != nil
	w.mu.Unlock()
	err := w.untrack(name, w.FS.Remove)
	if tracked && WasMissing(err) {
		return nil
	}
	return err
}

// WasMissing reports whether an operation has failed because a file was missing, although a
// directory is at the watched path.
func WasMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrLost) }

// untrack calls an operation that takes the name from a file.
func (w *Watched) untrack(name string, operation func(name string) error) error {
	tracked := w.swap(name, nil)
	err := w.change(operation, name)
	if err != nil && !WasMissing(err) {
		w.swap(name, tracked)
	}
	return err
}

// CreateUnnamed creates a file that exists until it is closed. It does not need the watched
// directory. It tries the directories above, which are probably on the same disk, and then the one
// for temporary files.
func (w *Watched) CreateUnnamed() (File, error) {
	name := fmt.Sprintf(".parley-%016x.tmp", rng.Uint64())
	for dir := filepath.Join(w.workDir, w.path); dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		f, err := w.createUnnamed(filepath.Join(dir, name))
		if err == nil {
			return f, nil
		}
		if !isMissing(err) {
			break
		}
	}
	return w.createUnnamed(filepath.Join(os.TempDir(), name))
}

func (w *Watched) createUnnamed(name string) (File, error) {
	f, err := w.FS.Create(name)
	if err != nil {
		return nil, err
	}
	if err := w.FS.Remove(name); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
