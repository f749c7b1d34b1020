// Package startup lets a node start from a wal.Log without the entries that its snapshot replaces.
package startup

import "github.com/parley-go/parley/raft/core"

// A Storage is the part of raft.Storage that this package needs.
type Storage interface {
	// Load returns everything that was saved.
	Load() (core.State, error)
}

// A Loader is embedded in a Storage that can leave out entries. It adds no exported name to it.
type Loader struct {
	storage Storage
	load    func() (core.State, error)
}

// NewLoader returns the Loader of a Storage, which must be a pointer. load is like its method Load,
// but may leave out the entries before the index of the snapshot.
func NewLoader(storage Storage, load func() (core.State, error)) Loader {
	return Loader{storage, load}
}

func (l *Loader) loader() *Loader { return l }

// Load returns the state with which a node starts. A wrapper that has only inherited a Loader gets a
// call of Load, because it may change the entries there, for example to decrypt them.
func Load(storage Storage) (core.State, error) {
	if s, ok := storage.(interface{ loader() *Loader }); ok && s.loader().storage == storage {
		return s.loader().load()
	}
	return storage.Load()
}
