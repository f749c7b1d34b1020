package sim

import (
	"io"
	"path/filepath"
	"time"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/internal/wait"
)

const (
	diskSize = 1 << 40 // reported, but not enforced

	// A sync takes time, so that a crash can fall between a write and its sync.
	minSyncTime = 500 * time.Microsecond
	maxSyncTime = 1500 * time.Microsecond
)

// A mount is the disk of a host as one run of its node sees it. It fails when that run has ended,
// because goroutines outlive a crash and must not change the files of the next run.
type mount struct {
	node *Transport
	disk *faultdisk.Disk
}

// use calls f, unless the node has ended.
func use[T any](m mount, f func(name string) (T, error), name string) (result T, err error) {
	if m.node.ctx.Err() != nil {
		return result, faultdisk.ErrCrashed
	}
	return f(name)
}

// change is like use, for a function without a result.
func (m mount) change(f func(name string) error, name string) error {
	if m.node.ctx.Err() != nil {
		return faultdisk.ErrCrashed
	}
	return f(name)
}

// open is like use, for a function that opens a file.
func (m mount) open(f func(name string) (disk.File, error), name string) (disk.File, error) {
	file, err := use(m, f, name)
	if err != nil {
		return nil, err
	}
	return slowFile{file, m.node, draw.Key(m.node.world.config.Seed, "sync", m.node.host.name, filepath.ToSlash(name))}, nil
}

func (m mount) MakeDir(dir string) error                 { return m.change(m.disk.MakeDir, dir) }
func (m mount) Remove(name string) error                 { return m.change(m.disk.Remove, name) }
func (m mount) SyncDir(dir string) error                 { return m.change(m.disk.SyncDir, dir) }
func (m mount) Stat(name string) (disk.Info, error)      { return use(m, m.disk.Stat, name) }
func (m mount) List(dir string) ([]string, error)        { return use(m, m.disk.List, dir) }
func (m mount) ListDirs(dir string) ([]string, error)    { return use(m, m.disk.ListDirs, dir) }
func (m mount) Lock(name string) (io.Closer, error)      { return use(m, m.disk.Lock, name) }
func (m mount) Open(name string) (disk.File, error)      { return m.open(m.disk.Open, name) }
func (m mount) OpenWrite(name string) (disk.File, error) { return m.open(m.disk.OpenWrite, name) }
func (m mount) Create(name string) (disk.File, error)    { return m.open(m.disk.Create, name) }

func (m mount) Rename(from, to string) error {
	return m.change(func(from string) error { return m.disk.Rename(from, to) }, from)
}

// Unwrap lets package servertest damage files.
func (m mount) Unwrap() *faultdisk.Disk { return m.disk }

func (m mount) space(string) (disk.Space, error) {
	if m.disk.Full() {
		return disk.Space{Total: diskSize}, nil
	}
	return disk.Space{Free: diskSize - m.disk.Used(), Total: diskSize}, nil
}

// A slowFile is a file whose syncs take virtual time. All other operations take none.
type slowFile struct {
	disk.File
	node *Transport
	key  uint64 // for the durations of the syncs
}

func (f slowFile) Sync() error {
	w, h := f.node.world, f.node.host
	extra := draw.At(f.key, uint64(w.Elapsed())) % uint64(maxSyncTime-minSyncTime)
	if !wait.Slept(f.node.ctx, minSyncTime+time.Duration(extra)) {
		return faultdisk.ErrCrashed
	}
	for f.node.ctx.Err() == nil {
		w.mu.Lock()
		stalled, changed := h.diskFaults.Stalled, h.diskChanged.Next()
		w.mu.Unlock()
		if !stalled {
			return f.File.Sync()
		}
		select {
		case <-changed:
		case <-f.node.ctx.Done():
		}
	}
	return faultdisk.ErrCrashed
}
