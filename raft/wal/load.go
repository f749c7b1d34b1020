package wal

import (
	"errors"
	"slices"

	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
)

// A loadedState is what Open has found. It lacks the entries that a starting node would drop.
type loadedState struct {
	raft.State
	from uint64 // the entries before this index are only on the disk
}

// Load returns what Open has found. Call it once, before the first Save.
//
// If the log begins before the newest snapshot, Load reads its files again, and can return the errors
// of Open. A raft.Node whose Storage is the Log itself starts without these older entries.
func (l *Log) Load() (raft.State, error) { return l.load(0) }

// loadFromSnapshot includes the last entry of the snapshot, whose term shows whether the log continues it.
func (l *Log) loadFromSnapshot() (raft.State, error) { return l.load(l.report.Snapshot.Index) }

// load returns the state, with at least the entries from an index on.
func (l *Log) load(from uint64) (raft.State, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loaded == nil {
		return raft.State{}, errors.New("wal: Load is called once, before everything else: each node or Store needs a Log of its own; for a restart, close the Log and open it again")
	}
	if err := l.extendLoaded(from); err != nil {
		return raft.State{}, err
	}
	s := l.loaded.State
	l.loaded = nil
	return s, nil
}

// extendLoaded reads the log again if l.loaded lacks entries from an index on. The caller holds mu.
func (l *Log) extendLoaded(from uint64) error {
	if l.loaded == nil || l.report.First == 0 || l.loaded.from <= max(from, l.report.First) {
		return nil
	}
	l.loaded.Entries, l.loaded.from = nil, noEntries // so that they are not in memory twice
	r := &recovery{fs: l.fs, dir: l.dir, segments: slices.Clone(l.segments), keepFrom: from}
	if err := r.readLog(); err != nil {
		return err
	}
	if r.report.First != l.report.First || r.report.Last != l.report.Last || r.report.LastTerm != l.report.LastTerm {
		return r.corrupt(segment.Name(r.lastNumber()), r.tail.Offset, "the log has changed since it was opened")
	}
	l.loaded.Entries, l.loaded.from = r.entries, from
	return nil
}
