package faultdisk

import (
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/parley-go/parley/internal/disk"
)

// A directory is what the disk knows of a directory that was made or removed.
type directory struct {
	id      uint64
	removed bool // by RemoveAll; this includes the directories below
}

// MakeDir creates a directory and its parents. Files can also be created without it, unless
// RemoveAll has removed their directory.
func (d *Disk) MakeDir(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return ErrCrashed
	}
	for _, name := range withParents(dir) {
		if known, ok := d.dirs[name]; !ok || known.removed {
			d.dirs[name] = directory{id: d.nextID()}
		}
	}
	return nil
}

func withParents(dir string) []string {
	names := []string{filepath.Clean(dir)}
	for dir = names[0]; dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		names = append(names, dir)
	}
	return names
}

// sortedNames returns the names of all files, in an order that does not depend on the separator.
func (d *Disk) sortedNames() []string {
	return slices.SortedFunc(maps.Keys(d.names), func(a, b string) int {
		return strings.Compare(filepath.ToSlash(a), filepath.ToSlash(b))
	})
}

func (d *Disk) nextID() uint64 {
	d.lastID++
	return d.lastID
}

func (d *Disk) isRemoved(dir string) bool {
	return slices.ContainsFunc(withParents(dir), func(name string) bool { return d.dirs[name].removed })
}

// Stat describes a file, or a directory that MakeDir has created.
func (d *Disk) Stat(name string) (disk.Info, error) {
	name = filepath.FromSlash(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return disk.Info{}, ErrCrashed
	}
	if n := d.names[name]; n != nil {
		if n.id == 0 {
			n.id = d.nextID()
		}
		return disk.Info{ID: disk.ID{Number: n.id}, Size: int64(len(n.cache))}, nil
	}
	if dir, ok := d.dirs[filepath.Clean(name)]; ok && !dir.removed {
		return disk.Info{ID: disk.ID{Number: dir.id}}, nil
	}
	return disk.Info{}, &fs.PathError{Op: "stat", Path: name, Err: fs.ErrNotExist}
}

// RemoveAll deletes a file, or a directory with all that is in it, as another process would. Open
// files can still be read and written, and locks stay. A crash does not bring the names back.
func (d *Disk) RemoveAll(path string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	path = filepath.Clean(path)
	inside := func(name string) bool {
		return name == path || strings.HasPrefix(name, path+string(filepath.Separator))
	}
	if d.names[path] == nil {
		d.dirs[path] = directory{}
	}
	for name := range d.dirs { // any order: each one is changed alone
		if inside(name) {
			d.dirs[name] = directory{removed: true}
		}
	}
	maps.DeleteFunc(d.names, func(name string, _ *node) bool { return inside(name) })
	maps.DeleteFunc(d.durable, func(name string, _ *node) bool { return inside(name) })
	d.pending = slices.DeleteFunc(d.pending, func(c nameChange) bool { return inside(c.name) })
}

func (f *file) Unlinked() bool {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	for _, n := range f.disk.names { // any order: a search
		if n == f.node {
			return false
		}
	}
	return true
}
