package pbft

import (
	"fmt"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
)

// term is that of all entries and snapshots. A raft.Storage needs one.
const term = 1

// A recordLog saves records as the entries of a raft.Storage. The index of a snapshot is that of
// an entry up to which all records are about batches that the snapshot contains.
type recordLog struct {
	storage   raft.Storage
	watch     *watch
	last      uint64 // index, including unsaved entries
	unsaved   []raft.Entry
	voted     *core.Batch // of the last Propose record; a Decision for it is saved without it
	firstVote uint64
}

// add returns the index of the record. The next flush saves it.
func (l *recordLog) add(record *core.Message) uint64 {
	l.observe(record)
	saved := *record
	if saved.Kind == core.Decision && saved.Batch == l.voted {
		saved.Batch = nil
	}
	l.last++
	l.unsaved = append(l.unsaved, raft.Entry{Index: l.last, Term: term, Data: encode(saved.Code)})
	return l.last
}

func (l *recordLog) observe(record *core.Message) {
	switch record.Kind {
	case core.Propose:
		l.voted = record.Batch
	case core.FirstVote:
		l.firstVote = record.Number
	}
}

// repeatFirstVote adds the one record that no snapshot replaces, and returns its index.
func (l *recordLog) repeatFirstVote() uint64 {
	record := new(core.Message)
	record.Kind, record.Number = core.FirstVote, l.firstVote
	return l.add(record)
}

func (l *recordLog) flush() error {
	if len(l.unsaved) == 0 {
		return nil
	}
	entries := l.unsaved
	l.unsaved = nil
	l.watch.begin("Storage.Save")
	defer l.watch.end()
	if err := l.storage.Save(raft.Batch{Hard: raft.HardState{Term: term}, Entries: entries}); err != nil {
		return fmt.Errorf("saving the log: %w", err)
	}
	return nil
}

type savedRecord struct {
	*core.Message
	index uint64
}

// read returns the records that matter after the snapshot, which ends with batch decided.
func (l *recordLog) read(state raft.State, decided uint64) (records []savedRecord, err error) {
	l.last = state.Snapshot.Index
	for _, e := range state.Entries {
		if e.Index <= l.last {
			continue
		}
		l.last = e.Index
		m := new(core.Message)
		if err := decode(e.Data, m.Code); err != nil {
			return nil, fmt.Errorf("entry %d: %w", e.Index, err)
		}
		switch l.observe(m); {
		case m.Kind == core.FirstVote:
		case m.Number <= decided:
			continue
		case m.Number > decided+1:
			return nil, fmt.Errorf("entry %d: the log lacks batch %d", e.Index, decided+1)
		case m.Kind == core.Propose && m.Batch == nil:
			return nil, fmt.Errorf("entry %d: %w", e.Index, errMalformed)
		case m.Kind == core.Decision:
			if decided++; m.Batch == nil {
				m.Batch = l.voted
			}
			if m.Batch == nil || m.Batch.Digest() != m.Certificate.Digest {
				return nil, fmt.Errorf("entry %d: the log lacks the data of batch %d", e.Index, decided)
			}
		}
		records = append(records, savedRecord{m, e.Index})
	}
	return records, nil
}
