// Package disk contains the file operations of logs on disk. Tests replace the
// operating system with package faultdisk.
package disk

import (
	"errors"
	"io"
)

// ErrLocked means that a lock is taken already, in this process or another one.
var ErrLocked = errors.New("locked")

// FS is a file system. After a crash of the machine, a change of names by Create, Rename
// or Remove is certain only if SyncDir was called, and a change of a file only if Sync
// was called.
type FS interface {
	// MakeDir creates a directory and its parents, if they do not exist, and syncs them.
	MakeDir(dir string) error
	// List returns the names of the files in a directory, in order.
	List(dir string) ([]string, error)
	// Stat describes a file or a directory.
	Stat(name string) (Info, error)
	// Open opens a file for reading.
	Open(name string) (File, error)
	// OpenWrite opens an existing file for reading and writing.
	OpenWrite(name string) (File, error)
	// Create creates a file for reading and writing. The file must not exist.
	Create(name string) (File, error)
	// Rename renames a file. It atomically replaces a file that has the new name.
	Rename(from, to string) error
	// Remove removes a file. The results of Open can still be read.
	Remove(name string) error
	// SyncDir syncs the names in a directory.
	SyncDir(dir string) error
	// Lock takes a lock and creates its file. The lock ends with Close, or with the
	// process. If it is taken, the error is ErrLocked.
	Lock(name string) (io.Closer, error)
}

// A File is an open file. ReadAt may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Size returns the length in bytes.
	Size() (int64, error)
	// Allocate extends the file to at least this length and allocates its space, so that
	// later writes do not fail because the disk is full. New bytes are zero.
	Allocate(size int64) error
	// Truncate shortens the file to a length that is at most its present one.
	Truncate(size int64) error
	// Sync syncs the contents and the length. If it returns an error, another call of
	// Sync may return nil although data is lost.
	Sync() error
	// Unlinked reports whether the file certainly has no name in any directory.
	Unlinked() bool
}

// ReadFull fills p. It returns an error if the file is too short.
func ReadFull(f io.ReaderAt, p []byte, at int64) error {
	n, err := f.ReadAt(p, at)
	if n == len(p) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
