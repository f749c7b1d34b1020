package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrLost means that a file or a directory was deleted, moved or replaced while a store used it, so
// that the store would not find its data after a restart. Such an error also matches fs.ErrNotExist.
var ErrLost = errors.New("deleted, moved or replaced while in use")

type lostError struct{ name string }

func (e lostError) Error() string        { return e.name + " was " + ErrLost.Error() }
func (e lostError) Is(target error) bool { return target == ErrLost || target == fs.ErrNotExist }

// Lost returns an ErrLost for a file or a directory.
func Lost(name string) error { return lostError{name} }

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// A Place remembers what a path has led to. Keep that file open, or a file in that directory, so
// that no other one gets its ID.
type Place struct {
	fs      FS
	path    string
	workDir string // at the time of Remember, if path is relative
	id      ID
	anyID   bool // anything may take its place
}

// Remember returns the Place of a file or a directory.
func Remember(fsys FS, path string) (Place, error) {
	info, err := fsys.Stat(path)
	return Place{fs: fsys, path: path, workDir: workDirFor(fsys, path), id: info.ID}, err
}

// workDirFor returns the working directory without symbolic links, or "" if it is unknown or the
// path does not depend on it.
func workDirFor(fsys FS, path string) string {
	if _, isReal := fsys.(OS); !isReal || filepath.IsAbs(path) {
		return ""
	}
	dir, err := os.Getwd()
	if err != nil {
		return ""
	}
	dir, _ = filepath.EvalSymlinks(dir)
	return dir
}

// Locate returns a name that is relative to the same directory as the path of the Place, in a form
// that is still valid if the process has changed its working directory. The error is ErrLost if
// the path no longer leads to the Place.
func (p Place) Locate(name string) (string, error) {
	err := p.checkPath(p.path)
	if err != nil && p.workDir != "" && p.checkPath(filepath.Join(p.workDir, p.path)) == nil {
		return filepath.Join(p.workDir, name), nil
	}
	return name, err
}

func (p Place) checkPath(path string) error {
	info, err := p.fs.Stat(path)
	if isMissing(err) || err == nil && info.ID != p.id && !p.anyID {
		return Lost(p.path)
	}
	return err
}

// Space measures the disk of the Place with a function such as SpaceOf. The error is ErrLost if the
// path no longer leads to the Place.
func (p Place) Space(measure func(path string) (Space, error)) (Space, error) {
	path, err := p.Locate(p.path)
	if err != nil {
		return Space{}, err
	}
	return measure(path)
}
