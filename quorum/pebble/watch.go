package pebble

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/parley-go/parley/internal/disk"
)

// A watchedFS tracks the files that Pebble needs after a restart.
type watchedFS struct {
	vfs.FS
	dir   string // clean
	names *disk.Watched

	mu            sync.Mutex
	log, manifest string   // the newest
	oldLogs       []string // have writes that are in no table yet
}

// watch returns the file system for a directory that is locked.
func watch(dir string) *watchedFS {
	f := &watchedFS{FS: vfs.Default, dir: filepath.Clean(dir), names: disk.Watch(disk.OS{}, dir)}
	existing, _ := f.names.List(dir) // Storage.open reports the error
	for _, name := range existing {
		if name == markerFile || keepsContents(name) {
			f.names.TrackName(filepath.Join(dir, name), false)
		}
	}
	return f
}

// keepsContents reports whether Pebble needs a file with this name, and writes it only once.
func keepsContents(name string) bool {
	return filepath.Ext(name) == ".sst" && !disk.IsSystemFile(name) || strings.HasPrefix(name, "marker.")
}

// checkDir returns an error if no directory is at the path. f may be nil.
func (f *watchedFS) checkDir() error {
	if f == nil {
		return nil
	}
	if _, err := f.Stat(f.dir); errors.Is(err, fs.ErrNotExist) {
		return disk.Lost(f.dir)
	}
	return nil
}

// Create implements vfs.FS.
func (f *watchedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if err == nil {
		f.track(name)
	}
	return file, err
}

// ReuseForWrite implements vfs.FS.
func (f *watchedFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	disk.Ignore(f.names, from)
	file, err := f.FS.ReuseForWrite(from, to, category)
	if errors.Is(err, fs.ErrNotExist) { // Pebble would end the process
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
	return f.FS.Remove(name)
}

// Unwrap implements vfs.FS.
func (f *watchedFS) Unwrap() vfs.FS { return f.FS }

// track tracks a new file, if Pebble needs it.
func (f *watchedFS) track(path string) {
	if filepath.Dir(path) != f.dir { // a backup
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch name := filepath.Base(path); {
	case keepsContents(name):
		f.names.TrackName(path, false)
	case filepath.Ext(name) == ".log":
		f.oldLogs = append(f.oldLogs, f.log)
		f.log = path
		f.names.TrackName(path, true)
	case strings.HasPrefix(name, "MANIFEST-"):
		disk.Ignore(f.names, f.manifest)
		f.manifest = path
		f.names.TrackName(path, true)
	}
}

// ignoreOldLogs is called when a flush has saved their writes.
func (f *watchedFS) ignoreOldLogs() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, path := range f.oldLogs {
		disk.Ignore(f.names, path)
	}
	f.oldLogs = nil
}

// newestLog returns the path of the log that Pebble writes. f may be nil.
func (f *watchedFS) newestLog() string {
	if f == nil {
		return ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log
}
