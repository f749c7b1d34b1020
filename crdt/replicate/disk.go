package replicate

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/parley-go/parley/crdt"
	internaldisk "github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/raft"
)

const (
	term       = 1 // of all entries and snapshots
	entryBytes = 1 << 20
)

// A disk keeps records in a raft.Storage. An entry is a batch. A snapshot is a series of batches,
// each after its length in 4 bytes, little-endian.
type disk struct {
	storage raft.Storage
	logLock semaphore // keeps Save and Compact apart

	// Only the goroutine of the outbox uses these fields.
	last                    uint64 // index of the last entry
	logBytes, snapshotBytes int    // of the records since the last snapshot, and in it
	minLogBytes             int

	writingSnapshot atomic.Bool

	saving, snapshotting internaldisk.Work
	probe                internaldisk.Probe
}

// load restores the state before any goroutine of the Store runs.
func (s *Store[S]) load() error {
	d := &disk{storage: s.config.Storage, logLock: make(semaphore, 1), minLogBytes: s.config.HistoryBytes}
	state, err := d.storage.Load()
	if err != nil {
		return err
	}
	want := raft.Identity{Group: "replicate/" + s.config.Cluster + "/" + s.config.Service, Node: s.node, Disk: s.writer}
	var offered raft.Identity // a log of Raft may have data and no identity
	if len(state.Entries) == 0 && state.Snapshot.Index == 0 {
		offered = want
	}
	id, err := d.storage.Identify(offered)
	if err != nil {
		return err
	}
	if id.Group != want.Group || id.Node != want.Node {
		return fmt.Errorf("%w: Config.Storage belongs to %q on node %q, not to %q on node %q",
			ErrInvalid, id.Group, id.Node, want.Group, want.Node)
	}
	s.disk = d
	s.setWriter(id.Disk)
	if err := d.replay(state, s.restore); err != nil {
		return err
	}
	for _, v := range s.table.byName {
		s.compact(*v) // finds the values that cannot be decoded
	}
	s.mayBeOld, s.former = id.Disk != s.instance, s.history.allCursors()
	if state.Snapshot.Index > 0 || len(state.Entries) > 0 {
		s.takeovers++
	}
	if s.config.Restored {
		s.replaceWriter()
	}
	return s.emptyOutbox()
}

// restore applies a saved record. A newer program may decode a delta that the last one refused.
func (s *Store[S]) restore(r record) {
	var err error
	if r.kind == recordRefused {
		if err = checkDecodable(s.newValue(""), r.data); err == nil {
			r.kind = recordDelta
		}
	}
	if s.apply(r); err != nil {
		s.noteRefusal("", r, err)
	}
}

func (d *disk) replay(state raft.State, apply func(record)) error {
	applyBatch := func(data []byte) error {
		var records batch
		if err := decode(data, &records); err != nil {
			return err
		}
		for _, r := range records {
			apply(r)
			d.logBytes += r.size()
		}
		return nil
	}
	if d.last = state.Snapshot.Index; d.last > 0 {
		if err := d.readSnapshot(applyBatch); err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
		d.snapshotBytes, d.logBytes = d.logBytes, 0
	}
	for _, entry := range state.Entries {
		if entry.Index <= d.last {
			continue
		}
		if d.last++; entry.Index != d.last {
			return fmt.Errorf("%w: entry %d is missing", crdt.ErrCorrupt, d.last)
		}
		if err := applyBatch(entry.Data); err != nil {
			return fmt.Errorf("entry %d: %w", entry.Index, err)
		}
	}
	return nil
}

func (d *disk) readSnapshot(applyBatch func([]byte) error) (err error) {
	snapshot, err := d.storage.OpenSnapshot()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	r := io.NewSectionReader(snapshot, 0, snapshot.Size())
	for left := snapshot.Size(); left > 0; {
		var length uint32
		if err := binary.Read(r, binary.LittleEndian, &length); err != nil {
			return err
		}
		if left -= 4 + int64(length); left < 0 {
			return crdt.ErrCorrupt
		}
		data := make([]byte, length)
		if _, err := io.ReadFull(r, data); err != nil {
			return err
		}
		if err := applyBatch(data); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) save(records batch) error {
	d.saving.Step() // Compact may hang with the lock
	d.logLock <- struct{}{}
	defer d.logLock.release()
	defer d.saving.End()
	for part := range records.split(entryBytes) {
		d.saving.Step()
		d.last++
		entry := raft.Entry{Index: d.last, Term: term, Kind: raft.EntryCommand, Data: encode(&part)}
		if err := d.storage.Save(raft.Batch{Hard: raft.HardState{Term: term}, Entries: []raft.Entry{entry}}); err != nil {
			return err
		}
	}
	d.logBytes += records.size()
	return nil
}

// problem says why a running Store cannot rely on its storage, or is nil.
func (d *disk) problem() error {
	err := cmp.Or(d.saving.WriteStalled("a write to the storage"), d.snapshotting.Stalled("a snapshot"), d.probe.Failure(d.storage))
	if err != nil {
		return fmt.Errorf("replicate: %w", err)
	}
	return nil
}

func (b batch) size() (n int) {
	for i := range b {
		n += b[i].size()
	}
	return n
}

func (d *disk) needsSnapshot() bool {
	return d.logBytes > max(d.minLogBytes, d.snapshotBytes) && !d.writingSnapshot.Load()
}

// snapshot returns records that restore the present state. The caller holds mu.
func (s *Store[S]) snapshot() batch {
	records := batch{{kind: recordWriter, position: position{writer: s.writer}}}
	for _, cursor := range s.history.allCursors() {
		records = append(records, record{kind: recordCursor, position: cursor})
	}
	for _, v := range s.table.within(nameRange{}) {
		records = v.appendRecords(records)
	}
	return records
}

// startSnapshot replaces all entries by the records, in the background.
func (s *Store[S]) startSnapshot(records batch) {
	d, index := s.disk, s.disk.last
	d.logBytes, d.snapshotBytes = 0, records.size()
	d.writingSnapshot.Store(true)
	s.goroutines.Go(func() {
		defer d.writingSnapshot.Store(false)
		err := d.writeSnapshot(index, records)
		if err != nil {
			err = fmt.Errorf("replicate: writing a snapshot: %w", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.outbox.snapshotErr = err
	})
}

func (d *disk) writeSnapshot(index uint64, records batch) error {
	d.snapshotting.Step()
	defer d.snapshotting.End()
	w, err := d.storage.CreateSnapshot(raft.SnapshotInfo{Index: index, Term: term})
	if err != nil {
		return err
	}
	for part := range records.split(entryBytes) {
		data := encode(&part)
		if _, err := w.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(data))), data...)); err != nil {
			return errors.Join(err, w.Abort())
		}
		d.snapshotting.Step()
	}
	if err := w.Commit(); err != nil {
		return errors.Join(err, w.Abort())
	}
	d.logLock <- struct{}{}
	defer d.logLock.release()
	return d.storage.Compact(index)
}
