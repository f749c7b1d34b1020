package faultdisk

import (
	"io/fs"
	"path/filepath"
	"slices"
)

type faults struct {
	crashIn             int   // changes until the machine crashes; 0: it does not
	syncsUntilFailure   int   // syncs until one fails; 0: none fails
	writesUntilFailure  int   // writes until one fails; 0: none fails
	createsUntilFailure int   // calls of Create until one fails; 0: none fails
	readsUntilDrop      int   // reads until the cache is dropped; 0: it stays
	ignoreSyncs         bool  // Sync does nothing
	capacity            int64 // in bytes; 0: no limit
	full                bool  // no file can grow, whatever is removed
}

func (f *faults) failsSync() bool   { return countDown(&f.syncsUntilFailure) }
func (f *faults) failsWrite() bool  { return countDown(&f.writesUntilFailure) }
func (f *faults) failsCreate() bool { return countDown(&f.createsUntilFailure) }

// countDown decreases a counter. It reports whether the counter has reached 0 by this.
func countDown(in *int) bool {
	if *in == 0 {
		return false
	}
	*in--
	return *in == 0
}

// countChange is called for each change. It reports whether the machine crashes during
// this change. After that, all methods return errors until Crash is called.
func (d *Disk) countChange() (crash bool) {
	if d.fault.crashIn == 0 || d.down {
		return false
	}
	d.fault.crashIn--
	d.down = d.fault.crashIn == 0
	return d.down
}

// countRead is called after each read.
func (d *Disk) countRead() {
	if !countDown(&d.fault.readsUntilDrop) {
		return
	}
	for _, n := range d.names { // any order: the files are independent
		n.dropCache()
	}
}

// CrashIn makes the machine crash during the n-th change from now. 0 cancels that.
// Writes, allocations, truncations, syncs and changes of names count.
func (d *Disk) CrashIn(n int) { d.withLock(func() { d.fault.crashIn = n }) }

// FailSync makes the n-th sync from now fail, of a file or a directory.
func (d *Disk) FailSync(n int) { d.withLock(func() { d.fault.syncsUntilFailure = n }) }

// DropCacheIn drops the cache after the n-th read from now, as a kernel does that needs memory. 0
// cancels that. Later reads no longer return the data that a failed sync has lost.
func (d *Disk) DropCacheIn(n int) { d.withLock(func() { d.fault.readsUntilDrop = n }) }

// FailWrite makes the n-th write from now fail, after some of its bytes.
func (d *Disk) FailWrite(n int) { d.withLock(func() { d.fault.writesUntilFailure = n }) }

// FailCreate makes the n-th creation of a file from now fail, as if the process had too many open files.
func (d *Disk) FailCreate(n int) { d.withLock(func() { d.fault.createsUntilFailure = n }) }

// IgnoreSyncs makes all syncs do nothing and return nil.
func (d *Disk) IgnoreSyncs(ignore bool) { d.withLock(func() { d.fault.ignoreSyncs = ignore }) }

// SetCapacity limits the size of all files, in bytes. 0 means no limit.
func (d *Disk) SetCapacity(bytes int64) { d.withLock(func() { d.fault.capacity = bytes }) }

// SetFull makes the disk full, as if another program took all space that becomes free.
func (d *Disk) SetFull(full bool) { d.withLock(func() { d.fault.full = full }) }

// Full reports whether no file can grow.
func (d *Disk) Full() (full bool) {
	d.withLock(func() { full = d.room() == 0 })
	return full
}

// Used returns the size of all files.
func (d *Disk) Used() (bytes int64) {
	d.withLock(func() { bytes = d.used() })
	return bytes
}

func (d *Disk) withLock(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// FlipBit inverts a bit of a file.
func (d *Disk) FlipBit(name string, at int64, bit int) {
	name = filepath.FromSlash(name)
	d.withLock(func() {
		n := d.names[name]
		n.cache[at] ^= 1 << bit
		if at < int64(len(n.synced)) {
			n.synced[at] = n.cache[at]
		}
	})
}

// ReadFile returns the contents of a file.
func (d *Disk) ReadFile(name string) (b []byte, err error) {
	name = filepath.FromSlash(name)
	d.withLock(func() {
		n := d.names[name]
		if n == nil {
			err = fs.ErrNotExist
			return
		}
		b = slices.Clone(n.cache)
	})
	return b, err
}

// WriteFile creates a file and syncs it.
func (d *Disk) WriteFile(name string, content []byte) {
	name = filepath.FromSlash(name)
	d.withLock(func() {
		n := &node{cache: slices.Clone(content), synced: slices.Clone(content)}
		d.names[name], d.durable[name] = n, n
	})
}

// Files returns the names of all files, in order.
func (d *Disk) Files() (names []string) {
	d.withLock(func() { names = d.sortedNames() })
	return names
}
