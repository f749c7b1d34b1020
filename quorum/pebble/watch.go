package pebble

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/parley-go/parley/internal/disk"
)

// A watchedFS tracks the files that Pebble needs after a restart.
type watchedFS struct {
	vfs.FS
	dir   string // clean
	names *disk.Watched

	// gone is set while the directory is not at its path. Writes are refused then, because Pebble
	// would fail for good at its next log, and the records could no longer be read.
	gone atomic.Bool

	mu            sync.Mutex
	log, manifest string // the newest
}

// watch returns the file system for a directory that is locked.
func watch(dir string) (*watchedFS, error) {
	names, err := disk.Watch(disk.OS{}, filepath.Join(dir, markerFile), func(string) string { return "" }) // see countFile
	if err != nil {
		return nil, err
	}
	f := &watchedFS{FS: vfs.Default, dir: filepath.Clean(dir), names: names}
	existing, err := names.List(dir)
	for _, name := range existing {
		if name == markerFile || keepsContents(name) {
			err = errors.Join(err, names.TrackName(filepath.Join(dir, name), name == markerFile))
		}
	}
	return f, err
}

// keepsContents reports whether Pebble needs a file with this name, and writes it only once.
func keepsContents(name string) bool {
	return filepath.Ext(name) == ".sst" || strings.HasPrefix(name, "marker.")
}

// checkDir returns an error if the directory is no longer at its path. f may be nil.
func (f *watchedFS) checkDir() error {
	if f == nil {
		return nil
	}
	gone := f.names.Gone()
	f.gone.Store(gone)
	if gone {
		return disk.Lost(f.dir)
	}
	return nil
}

// checkWrite is like checkDir, but makes no system call unless the directory was gone before.
func (f *watchedFS) checkWrite() error {
	if f == nil || !f.gone.Load() {
		return nil
	}
	return f.checkDir()
}

// Create implements vfs.FS.
func (f *watchedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.checkDir(); err != nil {
		return nil, err
	}
	file, err := f.FS.Create(name, category)
	if err == nil {
		f.track(name)
	}
	return file, err
}

// ReuseForWrite implements vfs.FS.
func (f *watchedFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.checkDir(); err != nil {
		return nil, err
	}
	disk.Ignore(f.names, from)
	file, err := f.FS.ReuseForWrite(from, to, category)
	if errors.Is(err, fs.ErrNotExist) {
		return f.Create(to, category)
	}
	if err == nil {
		f.track(to)
	}
	return file, err
}

// Remove implements vfs.FS.
func (f *watchedFS) Remove(name string) error {
	disk.Ignore(f.names, name)
	if err := f.checkDir(); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

// GetDiskUsage implements vfs.FS.
func (f *watchedFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := f.FS.GetDiskUsage(path)
	if err == nil {
		return usage, nil
	}
	if err := f.checkDir(); err != nil {
		return usage, err
	}
	path, _ = f.names.Locate(path) // the working directory may have changed
	return f.FS.GetDiskUsage(path)
}

// Unwrap implements vfs.FS.
func (f *watchedFS) Unwrap() vfs.FS { return f.FS }

// track tracks a new file, if Pebble needs it. It ignores errors, which would make Pebble panic.
func (f *watchedFS) track(path string) {
	if filepath.Dir(path) != f.dir { // a backup
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch name := filepath.Base(path); {
	case keepsContents(name):
		_ = f.names.TrackName(path, false)
	case filepath.Ext(name) == ".log": // the one before soon becomes a table
		disk.Ignore(f.names, f.log)
		f.log = path
		_ = f.names.TrackName(path, true)
	case strings.HasPrefix(name, "MANIFEST-"):
		disk.Ignore(f.names, f.manifest)
		f.manifest = path
		_ = f.names.TrackName(path, true)
	}
}
