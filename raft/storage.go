package raft

import "io"

// A Storage saves the log, the hard state and the snapshots of one node. Package raft/wal
// saves them on disk. [MemoryStorage] keeps them in memory, for tests. Use package
// raft/rafttest to test your own implementation.
//
// The node calls Load first and once, and then Identify. Then it calls Save and Compact,
// never both at the same time. It may call the snapshot methods at any time, on other
// goroutines. Close the Storage after the node.
//
// If Save returns an error, the node stops for good, because after a failed write it
// cannot know what is on the disk. If a snapshot method returns an error while the node
// copies a snapshot from the leader, the node stops as well. If it returns an error for a
// snapshot of the node's own state, the node continues, sets Status.SnapshotFailure, and
// takes a new snapshot later.
//
// A Storage may also have this method, which Node.DiskSpace calls. The node also calls it about
// once a minute while it saves entries, for Status.StorageFailure. It may be called at any
// time, and must not wait for other calls. Its error should match fs.ErrNotExist if the data
// would not be found after a restart, and errors.ErrUnsupported if the space cannot be measured:
//
//	DiskSpace() (free, total uint64, err error)
type Storage interface {
	// Load returns everything that was saved. It returns the zero State if nothing was
	// saved.
	Load() (State, error)

	// Identify returns the identity of the storage. If it has none yet, Identify saves the
	// given one durably and returns it. With the zero Identity, it saves nothing. The identity
	// must stay when Compact or Batch.ResetTo removes entries.
	Identify(id Identity) (Identity, error)

	// Save returns when the batch is saved durably. If the process ends before that, the
	// storage may have saved nothing, or Hard and any number of the first entries. It
	// must not save an entry without Hard.
	//
	// Save may keep b.Entries and their Data, but must not change them.
	Save(b Batch) error

	// Compact allows the storage to remove all entries up to an index. A snapshot
	// contains them. The storage may keep them. If it returns an error, the node
	// continues, sets Status.SnapshotFailure, and calls it again later.
	Compact(index uint64) error

	// CreateSnapshot starts to write a snapshot. The log stays as it is. To save info, use
	// its method AppendBinary.
	CreateSnapshot(info SnapshotInfo) (SnapshotWriter, error)

	// OpenSnapshot opens the newest committed snapshot. The reader stays valid when a
	// newer snapshot is committed. If there is no snapshot, the error is ErrNoSnapshot.
	OpenSnapshot() (SnapshotReader, error)
}

// An Identity says whose data a Storage contains.
type Identity struct {
	Group string // Config.Group
	Node  string // the name of the node
	// Disk is a random number above 0, which differs for every storage that the node ever
	// uses. The group recognizes a lost disk by it.
	Disk uint64
}

// A SnapshotWriter writes one snapshot. One goroutine uses it, and calls Commit or Abort
// at the end.
type SnapshotWriter interface {
	io.Writer
	// Commit saves the snapshot durably and makes it the newest one. If a newer one was
	// committed in the meantime, that one stays the newest, and Commit returns nil.
	Commit() error
	// Abort removes what was written. After Commit it does nothing.
	Abort() error
}

// A SnapshotReader reads one snapshot. ReadAt may be called concurrently.
type SnapshotReader interface {
	io.ReaderAt
	io.Closer
	// Info returns the argument of CreateSnapshot.
	Info() SnapshotInfo
	// Size returns the number of bytes in the snapshot.
	Size() int64
}
