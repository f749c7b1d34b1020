package faultdisk

import (
	"io"
	"io/fs"
	"slices"
)

// sector is the number of bytes that a good disk writes completely or not at all.
const sector = 512

// A node is the contents of a file.
type node struct {
	id       uint64   // 0 until the first call of Stat
	cache    []byte   // what programs read
	synced   []byte   // what was synced
	unsynced []change // the changes since the last sync, in order
}

// A change is a write. If data is nil, the change resizes the file, and at is the new
// length.
type change struct {
	at       int64 // offset
	data     []byte
	shortens bool // other changes only let the file grow
}

func (n *node) apply(c change) {
	n.cache = applyChange(n.cache, c)
	n.unsynced = append(n.unsynced, c)
}

// applyChange returns b after the change.
func applyChange(b []byte, c change) []byte {
	if c.shortens {
		return slices.Clone(b[:min(int(c.at), len(b))])
	}
	if grow := int(c.at) + len(c.data) - len(b); grow > 0 {
		b = append(b, make([]byte, grow)...)
	}
	copy(b[c.at:], c.data)
	return b
}

// sync writes the unsynced changes, and only these: see failSync.
func (n *node) sync() {
	for _, c := range n.unsynced {
		n.synced = applyChange(n.synced, c)
	}
	n.unsynced = nil
}

// failSync simulates a failed sync. Some of the changes are written. The others are not
// written by the next sync either, because the operating system no longer considers them
// unsynced.
func (n *node) failSync(d *Disk) {
	n.synced = d.contentAfterCrash(n)
	n.unsynced = nil
}

// dropCache reads the contents from the disk again. The length and the unsynced changes stay.
func (n *node) dropCache() {
	content := slices.Clone(n.synced)
	for _, c := range n.unsynced {
		content = applyChange(content, c)
	}
	clear(n.cache)
	copy(n.cache, content)
}

type file struct {
	disk     *Disk
	node     *node
	restarts int
}

// checkUsable returns an error if the file cannot be used.
func (f *file) checkUsable() error {
	if f.disk.down {
		return ErrCrashed
	}
	if f.restarts != f.disk.restarts || f.node == nil {
		return fs.ErrClosed
	}
	return nil
}

func (f *file) ReadAt(p []byte, at int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return 0, err
	}
	if at >= int64(len(f.node.cache)) {
		return 0, io.EOF
	}
	n := copy(p, f.node.cache[at:])
	f.disk.countRead()
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) WriteAt(p []byte, at int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return 0, err
	}
	c := change{at: at, data: slices.Clone(p)}
	var err error
	if more := at + int64(len(p)) - int64(len(f.node.cache)); more > 0 {
		if err = f.disk.checkSpace(more); err != nil { // write as much as possible
			c.data = c.data[:max(int64(len(p))-more+f.disk.room(), 0)]
		}
	}
	if f.disk.fault.failsWrite() {
		c.data, err = c.data[:f.disk.rand.IntN(len(c.data)+1)], ErrWrite
	}
	f.node.apply(c)
	if f.disk.countChange() {
		err = ErrCrashed
	}
	return len(c.data), err
}

func (f *file) Allocate(size int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return err
	}
	if more := size - int64(len(f.node.cache)); more > 0 {
		if err := f.disk.checkSpace(more); err != nil {
			return err
		}
		f.node.apply(change{at: size})
	}
	if f.disk.countChange() {
		return ErrCrashed
	}
	return nil
}

func (f *file) Truncate(size int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return err
	}
	f.node.apply(change{at: size, shortens: true})
	if f.disk.countChange() {
		return ErrCrashed
	}
	return nil
}

func (f *file) Size() (int64, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return 0, err
	}
	return int64(len(f.node.cache)), nil
}

func (f *file) Sync() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return err
	}
	if f.disk.countChange() {
		return ErrCrashed // the data may have been written
	}
	if f.disk.fault.failsSync() {
		f.node.failSync(f.disk)
		return ErrSync
	}
	if !f.disk.fault.ignoreSyncs {
		f.node.sync()
	}
	return nil
}

func (f *file) Close() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.node == nil {
		return fs.ErrClosed
	}
	f.node = nil
	return nil
}
