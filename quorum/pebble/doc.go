// Package pebble keeps the data of a quorum store in a directory, and can hold far more keys than
// fit into memory.
//
//	storage, err := pebble.Open("/var/lib/shop/quorum", pebble.Config{})
//	...
//	defer storage.Close()
//	store, err := quorum.Start(quorum.Config{Transport: t, Ring: r, Storage: storage})
//	...
//	defer store.Close()
//
// # Choosing between pebble and bolt
//
//   - With this package, the key index is on disk, too. Config.CacheBytes limits a node's caches,
//     and startup reads no records. Writes are faster, and data is compressed.
//   - Package bolt has one file and one dependency, reads faster, and repairs corrupt pages itself.
//     A node on bolt keeps all keys in memory, and reads all records when it starts.
//
// Nodes with either Storage work in one cluster. To change the Storage of a node, follow
// "Replace a disk" in docs/quorum-operations.md.
//
// # What to know
//
//   - A write returns when it is fsynced to disk. Concurrent writes share an fsync.
//   - Writes of values fail while the disk has less than 64 MiB free, and writes of tombstones below
//     40 MiB. Both also fail while Pebble has no room to compact its tables, which it retries after
//     at most 30 seconds. Reads continue.
//   - If the disk fails a write to the write-ahead log, all calls fail until the process is
//     restarted. If it fails a write to the manifest (the list of tables), Pebble cannot
//     continue, and the process panics.
//   - [Storage.DiskSpace] reports files that were deleted, moved or replaced. While no directory is
//     at the path, backups fail. Writes then continue until Pebble is about to need a new log, which
//     is after at most 16 MiB, and fail from then on. Reads continue as long as they need only open
//     files.
//   - [Storage.WriteTo] makes a backup while the node runs. To start a node from a backup,
//     set quorum.Config.Restored.
//   - The node uses the index only if its Storage is, or embeds, a *Storage. A type that embeds
//     one must not change keys or records.
//   - If your program has a small Go heap, a higher GOGC makes a busy node faster.
//   - The *.log files hold data. If all of them are missing, the node recovers from its peers.
//   - With gRPC in the same go.work, the go command reports an "ambiguous import". Choose a later genproto:
//     go work edit -replace google.golang.org/genproto=google.golang.org/genproto@v0.0.0-20260921155816-b14227669459
//
// # Damage
//
// Every block has a checksum, and the node reads all records once a day. It fetches the records of
// a corrupt block from the other owners. But the block stays, and keeps Pebble from compacting its
// table. So Status.Err reports it until you replace the directory with an empty one.
//
// If writes are missing because a log or the manifest is corrupt, [Open] fails. Only after a
// machine crash can corruption in the last 32 KiB of the log be mistaken for a torn write.
//
// The directory is a github.com/cockroachdb/pebble database, a log-structured merge (LSM) tree.
package pebble
