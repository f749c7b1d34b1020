package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/rng"
)

// Watched is the file system of a store that has one directory. Check tells whether the files of the
// store still have their names. Reads, writes and syncs of open files are not checked.
//
// If the directory is no longer at its path, all changes of names return ErrLost, so the store
// never writes to another directory that has taken its place.
//
// Watched is safe for concurrent use.
type Watched struct {
	Place
	FS
	successor func(name string) string

	renaming sync.Mutex        // held while Rename runs, or while a blocker is created or removed
	blockers map[string]string // for each lost file; guarded by renaming

	mu        sync.Mutex
	files     map[string]*trackedFile
	checked   error // the last result for the files
	checkedAt time.Time
}

// Watch returns the file system for the directory of a lock that the caller holds. successor returns
// the name of the file that the store would write after this one, or "". See Check.
func Watch(fsys FS, lock string, successor func(name string) string) (*Watched, error) {
	place, err := Remember(fsys, filepath.Dir(lock))
	if err != nil {
		return nil, err
	}
	if info, err := fsys.Stat(lock); err == nil { // a simulated lock has no file
		place.witness, place.witnessID = filepath.Base(lock), info.ID
	}
	return &Watched{Place: place, FS: fsys, successor: successor, blockers: map[string]string{}, files: map[string]*trackedFile{}}, nil
}

// at calls an operation with the present form of a name.
func at[T any](w *Watched, operation func(name string) (T, error), name string) (result T, err error) {
	name, err = w.Locate(name)
	if errors.Is(err, ErrLost) {
		return result, err
	}
	return operation(name) // reports other errors better
}

// change is like at, for an operation without a result.
func (w *Watched) change(operation func(name string) error, name string) error {
	name, err := w.Locate(name)
	if errors.Is(err, ErrLost) {
		return err
	}
	return operation(name)
}

// Gone reports whether the directory is no longer at its path.
func (w *Watched) Gone() bool {
	_, err := w.Locate(w.path)
	return errors.Is(err, ErrLost)
}

// IsMissing reports whether a file does not exist, or the directory is no longer at its path.
func (w *Watched) IsMissing(name string) bool {
	_, err := at(w, w.FS.Stat, name)
	return isMissing(err)
}

// MakeDir creates a directory inside of the watched one.
func (w *Watched) MakeDir(dir string) error { return w.change(w.FS.MakeDir, dir) }

// SyncDir syncs the names in a directory.
func (w *Watched) SyncDir(dir string) error { return w.change(w.FS.SyncDir, dir) }

// List returns the names of the files in a directory.
func (w *Watched) List(dir string) ([]string, error) { return at(w, w.FS.List, dir) }

// ListDirs returns the names of the directories in a directory. The file system must be a Tree.
func (w *Watched) ListDirs(dir string) ([]string, error) { return at(w, w.FS.(Tree).ListDirs, dir) }

// Create creates a file, which Check ignores.
func (w *Watched) Create(name string) (File, error) { return at(w, w.FS.Create, name) }

// Open opens a file for reading.
func (w *Watched) Open(name string) (File, error) {
	if w.workDir == "" {
		return w.FS.Open(name) // saves a system call for each read of a queue
	}
	return at(w, w.FS.Open, name)
}

// OpenWrite opens a file, and tracks it until it is renamed or removed.
func (w *Watched) OpenWrite(name string) (File, error) {
	f, err := at(w, w.FS.OpenWrite, name)
	if err != nil {
		return nil, err
	}
	tracked, err := w.describe(name, f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	tracked.open.Store(true)
	w.swap(name, tracked)
	return writtenFile{File: f, tracked: tracked, countsLinks: !f.Unlinked()}, nil
}

// Rename renames a file. Check ignores it afterwards, and also if it was missing.
func (w *Watched) Rename(from, to string) error {
	w.renaming.Lock()
	defer w.renaming.Unlock()
	target, _ := w.Locate(to) // change reports the error
	err := w.untrack(from, func(from string) error { return w.FS.Rename(from, target) })
	if err == nil {
		w.swap(to, nil)
		w.forgetBlocker(to)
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

// WasMissing reports whether an operation has failed because a file was missing, although the
// watched directory is at its path.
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
