package faultdisk

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/draw"
)

// The errors of simulated faults.
var (
	ErrCrashed = errors.New("faultdisk: the machine has crashed")
	ErrSync    = errors.New("faultdisk: sync failed")
	ErrWrite   = errors.New("faultdisk: write failed")
	ErrCreate  = errors.New("faultdisk: create failed")
	ErrFull    = fmt.Errorf("faultdisk: %w", syscall.ENOSPC)
)

// A Disk is a simulated disk. All methods are safe for concurrent use. The same seed and
// the same calls in the same order have the same results, on every system. As on a real disk,
// a name may have slashes in place of the separator of the system.
type Disk struct {
	mu   sync.Mutex
	rand *rand.Rand

	names   map[string]*node // before a crash
	durable map[string]*node // as of the last SyncDir of each directory
	pending []nameChange     // changes since then, in order
	locks   map[string]bool
	dirs    map[string]directory
	lastID  uint64

	restarts int // number of calls of Kill and Crash; files from before are closed
	down     bool
	fault    faults
}

// A nameChange gives a file a new name instead of oldName. If node is nil, it removes the
// name.
type nameChange struct {
	name    string
	node    *node
	oldName string
}

// New returns an empty disk without faults.
func New(seed uint64) *Disk {
	return &Disk{
		rand:    rand.New(draw.NewStream(seed, "disk")),
		names:   map[string]*node{},
		durable: map[string]*node{},
		locks:   map[string]bool{},
		dirs:    map[string]directory{},
	}
}

func (d *Disk) checkRunning() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return ErrCrashed
	}
	return nil
}

// List returns the names in a directory.
func (d *Disk) List(dir string) (list []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return nil, ErrCrashed
	}
	for _, name := range d.sortedNames() {
		if filepath.Dir(name) == filepath.Clean(dir) {
			list = append(list, filepath.Base(name))
		}
	}
	return list, nil
}

// Open opens an existing file.
func (d *Disk) Open(name string) (disk.File, error) {
	name = filepath.FromSlash(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return nil, ErrCrashed
	}
	n := d.names[name]
	if n == nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return &file{disk: d, node: n, restarts: d.restarts}, nil
}

// OpenWrite is the same as Open.
func (d *Disk) OpenWrite(name string) (disk.File, error) { return d.Open(name) }

// Create creates a file.
func (d *Disk) Create(name string) (disk.File, error) {
	name = filepath.FromSlash(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names[name] != nil && !d.down {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	}
	if d.isRemoved(filepath.Dir(name)) && !d.down {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrNotExist}
	}
	if !d.down && d.fault.failsCreate() {
		return nil, &fs.PathError{Op: "create", Path: name, Err: ErrCreate}
	}
	n := &node{}
	return &file{disk: d, node: n, restarts: d.restarts}, d.rename(nameChange{name: name, node: n})
}

// Rename renames a file.
func (d *Disk) Rename(from, to string) error {
	from, to = filepath.FromSlash(from), filepath.FromSlash(to)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names[from] == nil && !d.down {
		return &fs.PathError{Op: "rename", Path: from, Err: fs.ErrNotExist}
	}
	return d.rename(nameChange{name: to, node: d.names[from], oldName: from})
}

// Remove removes a file.
func (d *Disk) Remove(name string) error {
	name = filepath.FromSlash(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names[name] == nil && !d.down {
		return &fs.PathError{Op: "remove", Path: name, Err: fs.ErrNotExist}
	}
	return d.rename(nameChange{oldName: name})
}

func (d *Disk) rename(c nameChange) error {
	crash := d.countChange()
	if d.down && !crash {
		return ErrCrashed
	}
	c.apply(d.names)
	d.pending = append(d.pending, c)
	if crash {
		return ErrCrashed
	}
	return nil
}

func (c nameChange) apply(names map[string]*node) {
	delete(names, c.oldName)
	if c.name != "" {
		names[c.name] = c.node
	}
}

// SyncDir syncs the names in one directory, without those in the directories below it.
func (d *Disk) SyncDir(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.countChange() || d.down {
		return ErrCrashed
	}
	if d.fault.failsSync() {
		return ErrSync
	}
	if !d.fault.ignoreSyncs {
		d.syncNames(filepath.Clean(dir))
	}
	return nil
}

// syncNames makes the changes in a directory durable. A rename belongs to the directory of the new name.
func (d *Disk) syncNames(dir string) {
	d.pending = slices.DeleteFunc(d.pending, func(c nameChange) bool {
		if filepath.Dir(cmp.Or(c.name, c.oldName)) != dir {
			return false
		}
		for _, name := range []string{c.oldName, c.name} {
			delete(d.durable, name)
			if n := d.names[name]; n != nil { // WriteFile may have replaced the file of the change
				d.durable[name] = n
			}
		}
		return true
	})
}

// Lock takes a lock. Kill and Crash release it.
func (d *Disk) Lock(name string) (io.Closer, error) {
	name = filepath.FromSlash(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return nil, ErrCrashed
	}
	if d.locks[name] {
		return nil, fmt.Errorf("%w: %s", disk.ErrLocked, name)
	}
	d.locks[name] = true
	return &heldLock{d, name, d.restarts}, nil
}

type heldLock struct {
	disk     *Disk
	name     string
	restarts int
}

func (h *heldLock) Close() error {
	h.disk.mu.Lock()
	defer h.disk.mu.Unlock()
	if h.restarts == h.disk.restarts {
		delete(h.disk.locks, h.name)
	}
	return nil
}

// used returns the size of all files.
func (d *Disk) used() (bytes int64) {
	counted := map[*node]bool{}
	for _, names := range []map[string]*node{d.names, d.durable} {
		for _, n := range names { // any order: a sum
			if !counted[n] {
				counted[n] = true
				bytes += int64(len(n.cache))
			}
		}
	}
	return bytes
}

// checkSpace returns an error if the disk has no space for so many more bytes.
func (d *Disk) checkSpace(more int64) error {
	if more > d.room() {
		return ErrFull
	}
	return nil
}

// room returns the number of bytes by which the files can still grow.
func (d *Disk) room() int64 {
	switch {
	case d.fault.full:
		return 0
	case d.fault.capacity == 0:
		return math.MaxInt64
	}
	return max(d.fault.capacity-d.used(), 0)
}
