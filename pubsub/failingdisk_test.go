package pubsub

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
)

var errRefused = errors.New("the disk refuses the operation")

// A failingDisk refuses a run of operations on names. Open files keep working.
type failingDisk struct {
	disk.Tree
	stall chan struct{} // if set, Create waits until it is closed

	mu               sync.Mutex
	passing, failing int // how many operations still pass, and how many fail after them
}

// withFailingDisk is like withLog. The log uses the failingDisk until it is opened again.
func withFailingDisk(t *testing.T, seed uint64, config LogConfig, test func(*testing.T, *fixture, *failingDisk)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, seed, config)
		require.NoError(t, f.Close())
		d := &failingDisk{Tree: f.disk}
		require.NoError(t, f.reopenOn(d))
		defer func() { _ = f.Close() }()
		test(t, f, d)
	})
}

// refuse makes count operations fail, from the n-th from now on. An n of 0 cancels that.
func (d *failingDisk) refuse(n, count int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.passing, d.failing = n-1, count
}

func (d *failingDisk) refuses() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.passing != 0 {
		d.passing--
		return false
	}
	d.failing--
	return d.failing >= 0
}

func unlessRefused[T any](d *failingDisk, operation func(string) (T, error), name string) (none T, _ error) {
	if d.refuses() {
		return none, errRefused
	}
	return operation(name)
}

func (d *failingDisk) change(operation func(string) error, name string) error {
	if d.refuses() {
		return errRefused
	}
	return operation(name)
}

func (d *failingDisk) Create(name string) (disk.File, error) {
	if d.stall != nil {
		<-d.stall
	}
	return unlessRefused(d, d.Tree.Create, name)
}

func (d *failingDisk) Open(name string) (disk.File, error) {
	return unlessRefused(d, d.Tree.Open, name)
}

func (d *failingDisk) OpenWrite(name string) (disk.File, error) {
	return unlessRefused(d, d.Tree.OpenWrite, name)
}

func (d *failingDisk) Rename(from, to string) error {
	return d.change(func(from string) error { return d.Tree.Rename(from, to) }, from)
}

func (d *failingDisk) List(dir string) ([]string, error) { return unlessRefused(d, d.Tree.List, dir) }
func (d *failingDisk) MakeDir(dir string) error          { return d.change(d.Tree.MakeDir, dir) }
func (d *failingDisk) SyncDir(dir string) error          { return d.change(d.Tree.SyncDir, dir) }
func (d *failingDisk) Remove(name string) error          { return d.change(d.Tree.Remove, name) }
