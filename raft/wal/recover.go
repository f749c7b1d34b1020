package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/decode"
)

// A recovery is what Open and Verify find in a directory. It only reads.
type recovery struct {
	fs    disk.FS
	dir   string
	check snapshotCheck

	segments      []segmentInfo
	spareSegments []string
	identified    bool           // there is a file with the identity
	removable     []string       // incomplete files, and segments that Compact did not remove
	snapshots     []snapshotFile // without the damaged ones, from the oldest to the newest
	damaged       []snapshotFile
	report        Report

	hard      raft.HardState
	keepFrom  uint64 // earlier entries are checked and counted in report, but not kept
	entries   []raft.Entry
	nextIndex uint64 // the next entry has this index or a lower one
	tail      *segment.Scanner
	version   byte // of the segment that was read last
}

// A snapshotCheck says how much of the snapshots a recovery reads.
type snapshotCheck int

const (
	checkLayout snapshotCheck = iota // header and footer of the newest
	checkNewest
	checkAll
)

// A keptEntries says which entries a recovery keeps in memory.
type keptEntries int

const (
	keepAll          keptEntries = iota
	keepFromSnapshot             // from the index of the newest snapshot, even if that is damaged
)

// noEntries is higher than the index of any entry.
const noEntries = math.MaxUint64

// recoverDir reads a directory. The caller decides about a missing end: see checkEnd.
func recoverDir(fs disk.FS, dir string, check snapshotCheck, keep keptEntries) (*recovery, error) {
	r := &recovery{fs: fs, dir: dir, check: check, nextIndex: 1}
	if err := r.listFiles(); err != nil {
		return nil, err
	}
	if n := len(r.snapshots); n > 0 && keep == keepFromSnapshot {
		r.keepFrom = r.snapshots[n-1].index
	}
	if err := r.readLog(); err != nil {
		return nil, err
	}
	if err := r.chooseSnapshot(); err != nil {
		return nil, err
	}
	if err := r.checkNoGapAfterSnapshot(); err != nil {
		return nil, err
	}
	if err := r.checkSegmentsBeforeGap(); err != nil {
		return nil, err
	}
	if err := r.readIdentity(); err != nil {
		return nil, err
	}
	r.report.Hard = r.hard
	r.report.Segments = len(r.segments)
	return r, nil
}

func (r *recovery) state() raft.State {
	return raft.State{Hard: r.hard, Snapshot: r.report.Snapshot, Entries: r.entries}
}

// watch returns a file system that tracks the files that the next Open needs.
func (r *recovery) watch() *disk.Watched {
	watched := disk.Watch(r.fs, r.dir)
	var names []string
	for _, s := range r.segments {
		names = append(names, segment.Name(s.number))
	}
	if n := len(r.snapshots); n > 0 {
		names = append(names, r.snapshots[n-1].name())
	}
	if r.identified {
		names = append(names, identityName)
	}
	for _, name := range names {
		disk.Track(watched, filepath.Join(r.dir, name))
	}
	return watched
}

func (r *recovery) listFiles() error {
	names, err := r.fs.List(r.dir)
	if err != nil {
		return err
	}
	files := segment.FindFiles(names)
	for _, number := range files.Segments {
		r.segments = append(r.segments, segmentInfo{number: number})
	}
	// If a needed segment is missing, checkNoGapAfterSnapshot finds out.
	r.spareSegments, r.removable = files.Spares, files.Removable
	for _, name := range names {
		r.identified = r.identified || name == identityName
		switch filepath.Ext(name) {
		case tempExt:
			if isTemp(name) || name == identityName+tempExt {
				r.removable = append(r.removable, name)
			}
		case snapshotExt:
			if s, ok := parseSnapshotName(name); ok {
				r.snapshots = append(r.snapshots, s)
			}
		}
	}
	slices.SortFunc(r.snapshots, snapshotFile.compare)
	if len(r.segments) == 0 && len(r.snapshots) > 0 {
		return r.corrupt(segment.Name(1), 0, "there are snapshots, but no log; "+missingFileAdvice)
	}
	if len(r.segments) == 0 && r.identified {
		// With a new log under the old identity, the node could vote twice in one term.
		return r.corrupt(segment.Name(1), 0, "there is a file "+identityName+", but no log; "+missingFileAdvice)
	}
	return nil
}

// checkNoGapAfterSnapshot returns an error if entries are missing between the newest snapshot and the
// log.
func (r *recovery) checkNoGapAfterSnapshot() error {
	first, newest := cmp.Or(r.report.First, r.nextIndex), r.report.Snapshot.Index
	if first <= newest+1 {
		return nil
	}
	missing := "a snapshot is missing"
	name := segment.Name(r.segments[0].number)
	if number := r.segments[0].number; number > 1 {
		name, missing = segment.Name(number-1), "the file is missing, or a snapshot"
	}
	return r.corrupt(name, 0, fmt.Sprintf("%s: the log begins with entry %d, but the newest snapshot ends with entry %d", missing, first, newest))
}

// checkSegmentsBeforeGap makes sure that Open removes only segments that Compact could have
// removed: those whose entries a snapshot covers. Any other gap means that a file is missing
// or belongs to another log. A segment that cannot be read stays where it is.
func (r *recovery) checkSegmentsBeforeGap() error {
	covered := r.report.Snapshot.Index
	for _, s := range r.damaged {
		covered = max(covered, s.index)
	}
	var removable []string
	for _, name := range r.removable {
		if numbers := segment.FindFiles([]string{name}).Segments; len(numbers) > 0 {
			alone := &recovery{fs: r.fs, dir: r.dir, segments: []segmentInfo{{number: numbers[0]}}, keepFrom: noEntries}
			if alone.readLog() != nil {
				continue
			}
			if last := alone.segments[0].last; last > covered {
				return r.corrupt(segment.Name(r.segments[0].number-1), 0, fmt.Sprintf(
					"the file is missing, or the later ones belong to another log: %s has entry %d, which no snapshot covers", name, last,
				))
			}
		}
		removable = append(removable, name)
	}
	r.removable = removable
	return nil
}

func (r *recovery) corrupt(name string, offset int64, reason string) error {
	return &CorruptError{filepath.Join(r.dir, name), offset, reason}
}

// readLog reads the hard state and the entries from all segments.
func (r *recovery) readLog() error {
	var data []byte
	for i := range r.segments {
		name := segment.Name(r.segments[i].number)
		before := r.tail
		var err error
		if data, err = r.readFile(name, data); err != nil {
			return err
		}
		header, crc, wrong := segment.DecodeHeader(data, segmentKind, r.segments[i].number)
		switch {
		case header.OtherVersion:
			return fmt.Errorf("%w: %s: %s", raft.ErrVersion, filepath.Join(r.dir, name), wrong)
		case wrong != "":
			return r.corrupt(name, 0, wrong)
		}
		records := segment.NewScanner(data, header, crc)
		if r.version = r.segmentVersion(i, header, *records); r.version != version1 {
			if err := decode.CheckVersion(filepath.Join(r.dir, name), uint32(r.version), recordVersion); err != nil {
				return err
			}
		}
		nextIndex, hard, ok := decodeHeaderState(header, r.version)
		if !ok {
			return r.corrupt(name, 0, "the state in the header cannot be decoded, although its checksum is right")
		}
		r.segments[i].size = int64(len(data))
		r.report.Bytes += int64(len(data))
		if i == 0 {
			r.hard, r.nextIndex = hard, nextIndex
		} else if err := r.checkContiguous(i-1, before, header); err != nil {
			return err
		}
		if err := r.readSegment(i, records); err != nil {
			return err
		}
		r.report.Records += r.tail.Count
	}
	if r.tail != nil {
		r.tail.Release()
	}
	return nil
}

// readFile returns the contents of a segment. It uses the buffer if that is large enough.
func (r *recovery) readFile(name string, buffer []byte) ([]byte, error) {
	f, err := r.fs.Open(filepath.Join(r.dir, name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > min(segment.MaxOffset, math.MaxInt) { // an int may have 32 bits
		return nil, r.corrupt(name, segment.MaxOffset, "the file is longer than a segment can be")
	}
	buffer = slices.Grow(buffer[:0], int(size))[:size]
	if _, err := io.ReadFull(io.NewSectionReader(f, 0, size), buffer); err != nil {
		return nil, fmt.Errorf("wal: reading %s: %w", filepath.Join(r.dir, name), err)
	}
	return buffer, nil
}

// checkContiguous checks that a segment begins where the one before ends.
func (r *recovery) checkContiguous(i int, before *segment.Scanner, next segment.Header) error {
	lost, follows := before.CheckNext(next)
	switch {
	case lost != "":
		return r.corrupt(segment.Name(r.segments[i].number), before.Offset, lost)
	case !follows:
		return r.corrupt(segment.Name(next.Number), 0, "it does not follow the segment before")
	}
	return nil
}

// readSegment reads the records of a segment, and applies their batches.
func (r *recovery) readSegment(i int, s *segment.Scanner) error {
	name := segment.Name(r.segments[i].number)
	for {
		at := s.Offset
		content, ok := s.Next()
		if !ok {
			break
		}
		batch, ok := decodeBatch(bytes.Clone(content), r.version) // a copy, because the entries refer to it
		if !ok {
			return r.corrupt(name, at, "the record cannot be decoded, although its checksum is right")
		}
		if len(batch.Entries) > 0 && batch.Entries[0].Index > cmp.Or(batch.ResetTo, r.nextIndex) {
			return r.corrupt(name, at, fmt.Sprintf("entry %d does not follow", batch.Entries[0].Index))
		}
		// Save leaves room for a record with any vote after each batch.
		if i == len(r.segments)-1 && len(batch.Entries) > 0 && s.Offset+MaxName > r.segments[i].size {
			return r.corrupt(name, s.Offset, "the file was cut short")
		}
		r.apply(i, batch)
	}
	if i == len(r.segments)-1 {
		torn, lost := s.CheckRest()
		if lost != "" {
			return r.corrupt(name, s.Offset, lost)
		}
		if size := r.segments[i].size; size < minSegmentSize {
			return r.corrupt(name, size, "the file was cut short")
		}
		r.report.Torn, r.report.MissingEnd = torn, s.Sealed()
	}
	r.tail = s
	return nil
}

// apply applies a batch from segment i.
func (r *recovery) apply(i int, b raft.Batch) {
	r.hard = b.Hard
	r.nextIndex = r.segments[i].addBatch(&b, r.nextIndex)
	if b.ResetTo != 0 {
		r.report.First, r.report.Last, r.report.LastTerm = 0, 0, 0
		r.entries = nil
	}
	if len(b.Entries) == 0 {
		return
	}
	first, last := b.Entries[0].Index, b.Entries[len(b.Entries)-1]
	r.report.First = min(cmp.Or(r.report.First, first), first)
	r.report.Last, r.report.LastTerm = last.Index, last.Term
	if len(r.entries) > 0 && first >= r.entries[0].Index {
		keep := first - r.entries[0].Index
		clear(r.entries[keep:])
		r.entries = r.entries[:keep]
	} else {
		r.entries = nil
	}
	if last.Index >= r.keepFrom {
		r.entries = append(r.entries, b.Entries[max(first, r.keepFrom)-first:]...)
	}
}

// chooseSnapshot finds the newest snapshot that is not damaged. If newer ones are
// damaged, the log must have all entries that they contained.
func (r *recovery) chooseSnapshot() error {
	var chosen bool
	var first error // the error of the newest snapshot
	var needed uint64
	good := r.snapshots[:0:0]
	for _, s := range slices.Backward(r.snapshots) {
		if chosen && r.check != checkAll {
			good = append(good, s)
			continue
		}
		l, err := r.checkSnapshot(s)
		damage := new(CorruptError)
		switch {
		case errors.As(err, &damage):
			r.report.Damaged = append(r.report.Damaged, damage)
			r.damaged = append(r.damaged, s)
			if first == nil && !chosen {
				first, needed = err, s.index
			}
			continue
		case err != nil:
			return err
		}
		good = append(good, s)
		if !chosen {
			chosen, r.report.Snapshot = true, l.info
		}
	}
	slices.Reverse(good)
	r.snapshots = good
	if first != nil && !r.hasEntries(r.report.Snapshot.Index+1, needed) {
		return fmt.Errorf("%w; the log does not have its entries", first)
	}
	return nil
}

// hasEntries reports whether the log has the entries from first to last.
func (r *recovery) hasEntries(first, last uint64) bool {
	return r.report.First > 0 && r.report.First <= first && last <= r.report.Last
}

func (r *recovery) checkSnapshot(s snapshotFile) (*snapshotLayout, error) {
	name := filepath.Join(r.dir, s.name())
	reader, err := openSnapshot(r.fs, name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = reader.Close() }()
	l := reader.layout
	if l.info.Index != s.index || l.info.Term != s.term {
		return nil, &CorruptError{name, 0, fmt.Sprintf("it describes a snapshot at index %d and term %d", l.info.Index, l.info.Term)}
	}
	if r.check == checkLayout {
		return l, nil
	}
	return l, l.verify(reader.file, name)
}
