package raft

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"log/slog"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/codec"
	"github.com/parley-go/parley/raft/internal/sessions"
)

// The contents of a snapshot are: a version byte, the length of the session table in 8
// bytes, the session table, the data of the state machine, and a CRC-32C of all that in 4
// bytes. Numbers are little-endian. The checksum is copied with the snapshot, so every
// node checks what the first one has written.
const (
	snapshotVersion    = 1
	snapshotHeaderSize = 1 + 8
	checksumSize       = 4
)

var errSnapshot = errors.New("raft: damaged snapshot")

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// countTowardSnapshot counts applied entries, and reports whether to take a snapshot.
func (n *Node) countTowardSnapshot(entries []Entry) bool {
	a := &n.applier
	a.entries += len(entries)
	a.bytes += int64(core.SizeOf(entries))
	return !n.config.DisableSnapshots && (a.entries >= n.config.SnapshotEntries || a.bytes >= n.config.SnapshotBytes) &&
		a.bytes >= a.durable.minLog(&n.config, a.snapshotSize.Load())
}

// takeSnapshot calls StateMachine.Snapshot, and starts a goroutine that writes the
// snapshot. It does nothing if the previous one is still being written. The applier calls
// it between two batches.
func (n *Node) takeSnapshot() {
	a := &n.applier
	n.mu.Lock()
	busy := a.writingSnapshot || n.closed
	info := n.core.SnapshotInfo(a.index)
	var callers []chan error
	if !busy {
		a.writingSnapshot = true
		callers, a.snapshotCallers = a.snapshotCallers, nil
		n.workers.Add(1)
	}
	n.mu.Unlock()
	if busy {
		return
	}
	a.entries, a.bytes = 0, 0
	started := false
	defer func() {
		if !started { // StateMachine.Snapshot has panicked or called runtime.Goexit
			n.finishSnapshot(info, errors.New("raft: the state machine returned no snapshot"), callers)
			n.workers.Done()
		}
	}()
	write, err := n.config.StateMachine.Snapshot()
	table := a.sessions.Append(nil)
	started = true
	go func() {
		defer n.workers.Done()
		defer func() { n.finishSnapshot(info, err, callers) }()
		if err == nil {
			err = errors.New("raft: the state machine ended the goroutine that writes the snapshot")
			err = n.writeSnapshot(info, table, write)
		}
	}()
}

// writeSnapshot writes and commits a snapshot.
func (n *Node) writeSnapshot(info SnapshotInfo, table []byte, write func(io.Writer) error) error {
	w, err := n.config.Storage.CreateSnapshot(info)
	if err != nil {
		_ = write(failedWriter{err}) // so that it releases what Snapshot has acquired
		return err
	}
	defer func() { _ = w.Abort() }() // does nothing after Commit
	sum := newChecksum()
	out := &interruptibleWriter{node: n, w: w}
	buffered := bufio.NewWriterSize(io.MultiWriter(out, sum), 64<<10)
	header := binary.LittleEndian.AppendUint64([]byte{snapshotVersion}, uint64(len(table)))
	_, _ = buffered.Write(append(header, table...)) // Flush returns the error
	if err := write(buffered); err != nil {
		return fmt.Errorf("the state machine: %w", err)
	}
	if err := buffered.Flush(); err != nil {
		return err
	}
	if _, err := w.Write(binary.LittleEndian.AppendUint32(nil, sum.Sum32())); err != nil {
		return err
	}
	n.applier.snapshotSize.Store(out.written)
	return w.Commit()
}

type failedWriter struct{ err error }

func (f failedWriter) Write([]byte) (int, error) { return 0, f.err }

// An interruptibleWriter returns ErrClosed once the node closes, so that Close does not wait for
// a large snapshot.
type interruptibleWriter struct {
	node    *Node
	w       io.Writer
	written int64
}

func (c *interruptibleWriter) Write(b []byte) (int, error) {
	c.node.mu.Lock()
	closed := c.node.closed
	c.node.mu.Unlock()
	if closed {
		return 0, ErrClosed
	}
	c.written += int64(len(b))
	return c.w.Write(b)
}

// finishSnapshot logs the result of a snapshot, and returns it to the callers of
// Node.Snapshot. If there is no error, it removes old entries from the log.
func (n *Node) finishSnapshot(info SnapshotInfo, err error, callers []chan error) {
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	n.applier.writingSnapshot = false
	for _, c := range callers {
		c <- err
	}
	switch {
	case n.closed || n.failure != nil:
	case err != nil:
		n.log(slog.LevelWarn, "snapshot failed", slog.Uint64("index", info.Index), slog.Any("error", err))
	default:
		n.stats.Snapshots++
		n.log(slog.LevelInfo, "snapshot taken", slog.Uint64("index", info.Index))
		n.core.SnapshotSaved(info)
		n.retention.snapshotTaken(now, info.Index)
		if d := &n.applier.durable; d.machine != nil {
			d.due = info.Index
		}
	}
}

// restoreFromStorage restores the state machine and the sessions from the newest snapshot
// of the Storage, which must be the given one. If a durable machine has the state already, it
// reads only the sessions.
func (n *Node) restoreFromStorage(info SnapshotInfo) error {
	r, err := n.config.Storage.OpenSnapshot()
	if err != nil {
		return err
	}
	defer r.Close()
	if got := r.Info(); got.Index != info.Index || got.Term != info.Term {
		return fmt.Errorf("%w: the storage has one at index %d of term %d", errSnapshot, got.Index, got.Term)
	}
	a := &n.applier
	a.sessions, a.entries, a.bytes = sessions.NewTable(MaxSessions), 0, 0
	a.snapshotSize.Store(r.Size())
	if a.durable.applied >= info.Index {
		return readSessions(io.NewSectionReader(r, 0, r.Size()), r.Size(), a.sessions)
	}
	if err := restoreSnapshot(r, r.Size(), a.sessions, n.config.StateMachine); err != nil {
		return err
	}
	return a.durable.checkpoint(info.Index)
}

// readSessions decodes the contents of a snapshot up to the data of the state machine.
func readSessions(content io.Reader, size int64, table *sessions.Table) error {
	if size < snapshotHeaderSize+checksumSize {
		return fmt.Errorf("%w: it has %d bytes", errSnapshot, size)
	}
	var header [snapshotHeaderSize]byte
	if _, err := io.ReadFull(content, header[:]); err != nil {
		return err
	}
	if err := codec.CheckVersion("the snapshot", uint32(header[0]), snapshotVersion); err != nil {
		return err
	}
	length := binary.LittleEndian.Uint64(header[1:])
	if length > uint64(size-snapshotHeaderSize-checksumSize) {
		return fmt.Errorf("%w: wrong header", errSnapshot)
	}
	encoded := make([]byte, length)
	if _, err := io.ReadFull(content, encoded); err != nil {
		return err
	}
	return table.Decode(encoded)
}

// restoreSnapshot decodes the contents of a snapshot.
func restoreSnapshot(r io.ReaderAt, size int64, table *sessions.Table, machine StateMachine) error {
	sum := newChecksum()
	content := io.TeeReader(bufio.NewReaderSize(io.NewSectionReader(r, 0, size-checksumSize), 64<<10), sum)
	if err := readSessions(content, size, table); err != nil {
		return err
	}
	if err := machine.Restore(content); err != nil {
		return fmt.Errorf("the state machine: %w", err)
	}
	if _, err := io.Copy(io.Discard, content); err != nil { // Restore may not have read everything
		return err
	}
	var checksum [checksumSize]byte
	if _, err := r.ReadAt(checksum[:], size-checksumSize); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if binary.LittleEndian.Uint32(checksum[:]) != sum.Sum32() {
		return fmt.Errorf("%w: wrong checksum", errSnapshot)
	}
	return nil
}
