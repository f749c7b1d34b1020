package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

const (
	batchesPerTerm  = 7
	replacedEntries = 2 // by each new leader
)

// A walModel is the whole log of a follower. hard.Commit is the number of its batches.
type walModel struct {
	hard    raft.HardState
	entries []raft.Entry
}

// nextBatch applies the next batch of the series to the model, and returns it.
func (m *walModel) nextBatch() raft.Batch {
	n := int(m.hard.Commit) + 1
	term, place := 1+n/batchesPerTerm, n%batchesPerTerm
	m.hard = raft.HardState{Term: uint64(term), Vote: fmt.Sprint("node", term), Commit: uint64(n)}
	batch := raft.Batch{Hard: m.hard, Lazy: place == 3 || place == 4}
	switch {
	case place == 0: // only a vote
		return batch
	case place == 1 && term > 1:
		m.entries = m.entries[:len(m.entries)-replacedEntries]
	case place == 5 && term%5 == 0: // a snapshot from the leader skips entries
		m.entries = append(m.entries, make([]raft.Entry, 5)...)
		batch.ResetTo = uint64(len(m.entries) + 1)
	}
	for i := range 1 + n%3 {
		entry := raft.Entry{Index: uint64(len(m.entries) + 1), Term: m.hard.Term, Data: value(3*n + i)}
		m.entries = append(m.entries, entry)
		batch.Entries = append(batch.Entries, entry)
	}
	return batch
}

// endsWith reports whether these are the last entries of the model, with no gap after the snapshot.
func (m *walModel) endsWith(entries []raft.Entry, snapshotIndex int) bool {
	compacted := len(m.entries) - len(entries)
	if compacted < 0 || compacted > snapshotIndex {
		return false
	}
	return slices.EqualFunc(entries, m.entries[compacted:], func(a, b raft.Entry) bool {
		return a.Index == b.Index && a.Term == b.Term && bytes.Equal(a.Data, b.Data)
	})
}

// A walDriver saves a batch in each step, and compacts the log at the end of every second term.
type walDriver struct {
	config wal.Config
	log    *wal.Log
	model  walModel
}

func (d *walDriver) open(dir string, opened *closers) (err error) {
	d.log, err = openWAL(dir, d.config, opened)
	return err
}

func openWAL(dir string, config wal.Config, opened *closers) (*wal.Log, error) {
	log, err := wal.Open(dir, config)
	if err != nil {
		return nil, err
	}
	opened.add(log)
	if damaged := log.Report().Damaged; len(damaged) > 0 {
		return nil, fmt.Errorf("%w: %w", ErrWrong, damaged[0])
	}
	return log, nil
}

func (d *walDriver) check(_ context.Context, report Report) error {
	state, err := d.log.Load()
	if err != nil {
		return err
	}
	for range state.Hard.Commit {
		d.model.nextBatch()
	}
	snapshotIndex := int(state.Snapshot.Index)
	if state.Hard != d.model.hard || !d.model.endsWith(state.Entries, snapshotIndex) {
		return fmt.Errorf("%w: the log after batch %d: %+v", ErrWrong, state.Hard.Commit, d.log.Report())
	}
	if snapshotIndex > 0 {
		if err := d.checkSnapshot(snapshotIndex); err != nil {
			return err
		}
	}
	report("batches", int(state.Hard.Commit))
	report("snapshot", snapshotIndex)
	report("identity", int(d.log.Report().Identity.Disk))
	return nil
}

func (d *walDriver) checkSnapshot(index int) (err error) {
	snapshot, err := d.log.OpenSnapshot()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	data, err := io.ReadAll(io.NewSectionReader(snapshot, 0, snapshot.Size()))
	if err != nil {
		return err
	}
	if !bytes.Equal(data, value(index)) {
		return fmt.Errorf("%w: snapshot %d", ErrWrong, index)
	}
	return nil
}

func (d *walDriver) step(_ context.Context, report Report) error {
	if _, err := d.log.Identify(raft.Identity{Group: "power", Node: "a", Disk: 1}); err != nil {
		return err
	}
	report("identity", 1)

	batch := d.model.nextBatch()
	if batch.ResetTo != 0 {
		if err := d.saveSnapshot(int(batch.ResetTo-1), report); err != nil {
			return err
		}
	}
	if err := d.log.Save(batch); err != nil {
		return err
	}
	n := int(batch.Hard.Commit)
	if !batch.Lazy {
		report("batches", n)
	}
	if n%(4*batchesPerTerm) == 2 && n > batchesPerTerm {
		time.Sleep(3 * time.Second) // the log deletes the files that it has not reused since Compact
	}
	if (n+1)%(2*batchesPerTerm) == 0 {
		return d.compact(report)
	}
	return nil
}

func (d *walDriver) compact(report Report) error {
	index := len(d.model.entries) - replacedEntries
	if err := d.saveSnapshot(index, report); err != nil {
		return err
	}
	return d.log.Compact(uint64(index))
}

func (d *walDriver) saveSnapshot(index int, report Report) error {
	snapshot, err := d.log.CreateSnapshot(raft.SnapshotInfo{Index: uint64(index), Term: d.model.hard.Term})
	if err != nil {
		return err
	}
	if _, err := snapshot.Write(value(index)); err != nil {
		return errors.Join(err, snapshot.Abort())
	}
	if err := snapshot.Commit(); err != nil {
		return err
	}
	report("snapshot", index)
	return nil
}
