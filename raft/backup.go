package raft

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/parley-go/parley/internal/contexterror"
	"github.com/parley-go/parley/raft/internal/codec"
)

// Snapshot saves a snapshot of the present state of this node in its Storage, and removes
// the entries before it from the log, except for the last Config.KeepEntries. There is no
// need to call it, because the node takes snapshots by itself.
//
// The errors are ErrNoSnapshot if the node has not applied any entry yet, that of the
// Storage or the StateMachine, ErrClosed, ErrFailed, and that of ctx. If ctx ends, the
// snapshot may still be taken.
func (n *Node) Snapshot(ctx context.Context) error {
	if ctx.Err() != nil {
		return contexterror.Of(ctx)
	}
	done := make(chan error, 1)
	now := n.lock()
	a := &n.applier
	err := n.checkRunning()
	if err == nil && a.index == 0 {
		err = fmt.Errorf("%w: the node has not applied any entry yet", ErrNoSnapshot)
	}
	if err == nil {
		a.snapshotCallers = append(a.snapshotCallers, done)
	}
	n.flushAndUnlock(now, nil)
	if err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return n.explainWait(ctx, "the snapshot is not complete")
	}
}

// checkRunning returns ErrClosed or ErrFailed if the node has ended. The caller holds mu.
func (n *Node) checkRunning() error {
	switch {
	case n.closed:
		return ErrClosed
	case n.failure != nil:
		return ErrFailed
	}
	return nil
}

// mustTakeSnapshot reports whether there are callers of Node.Snapshot. While another
// snapshot is being written, they wait, because it may lack the latest commands.
func (a *applier) mustTakeSnapshot() bool {
	return len(a.snapshotCallers) > 0 && !a.writingSnapshot
}

// failSnapshotCallers returns an error to the callers of Node.Snapshot. The caller holds
// mu.
func (n *Node) failSnapshotCallers(reason error) {
	for _, c := range n.applier.snapshotCallers {
		c <- reason
	}
	n.applier.snapshotCallers = nil
}

// A backup is a header and the contents of a snapshot. The header consists of backupMagic,
// a version byte, the index and the term of the snapshot and the size of the contents in 8
// bytes each, and a CRC-32C of that. Numbers are little-endian.
const (
	backupMagic      = "parley raft backup\n"
	backupVersion    = 1
	backupHeaderSize = len(backupMagic) + 1 + 3*8 + checksumSize
)

var errBackup = errors.New("raft: not a backup, or a damaged one")

func appendBackupHeader(b []byte, info SnapshotInfo, size int64) []byte {
	start := len(b)
	b = append(append(b, backupMagic...), backupVersion)
	for _, v := range [...]uint64{info.Index, info.Term, uint64(size)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[start:], crc32.MakeTable(crc32.Castagnoli)))
}

// Backup takes a snapshot and writes it to w. It contains everything that this node has
// applied when Backup is called. To include everything that was acknowledged by any node,
// call Barrier before. Backup works on every node, also if the group has no leader.
//
// Start a new group from it with Config.Backup or Restore. The errors are those of Snapshot, and that
// of w. Close waits for a running call of w.Write, and Backup then returns
// ErrClosed.
func (n *Node) Backup(ctx context.Context, w io.Writer) error {
	if err := n.Snapshot(ctx); err != nil {
		return err
	}
	n.mu.Lock()
	if err := n.checkRunning(); err != nil {
		n.mu.Unlock()
		return err
	}
	n.workers.Add(1) // Close waits, because the Storage may be closed after it
	n.mu.Unlock()
	defer n.workers.Done()
	r, err := n.config.Storage.OpenSnapshot()
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := w.Write(appendBackupHeader(nil, r.Info(), r.Size())); err != nil {
		return err
	}
	_, err = io.Copy(w, &backupReader{n, ctx, io.NewSectionReader(r, 0, r.Size())})
	return err
}

// A backupReader returns an error once ctx ends or the node closes.
type backupReader struct {
	node *Node
	ctx  context.Context
	r    io.Reader
}

func (b *backupReader) Read(p []byte) (int, error) {
	switch {
	case b.ctx.Err() != nil:
		return 0, contexterror.Of(b.ctx)
	case b.node.requestContext.Err() != nil:
		return 0, ErrClosed
	}
	return b.r.Read(p)
}

// Restore writes a backup into an empty storage, like a first Start with Config.Backup. It needs
// no state machine. id has the Group and the Node that will use the storage; its Disk is ignored.
// Restore the same backup with the same membership for all members. Then close the storage, and
// start the nodes as usual.
//
// The errors are ErrMembership, ErrInvalid if the storage is not empty, and those of the backup
// and the storage. After an error, call Restore again.
func Restore(storage Storage, id Identity, m Membership, backup io.Reader) error {
	if err := errors.Join(m.Validate(), checkSpaces(ErrMembership, slices.Concat(m.Voters, m.Learners)...)); err != nil {
		return err
	}
	if !m.Contains(id.Node) {
		return fmt.Errorf("%w: node %q is not among the voters %q or the learners %q", ErrMembership, id.Node, m.Voters, m.Learners)
	}
	state, err := storage.Load()
	if err != nil {
		return fmt.Errorf("raft: loading: %w", err)
	}
	if !isEmpty(state) {
		return fmt.Errorf("%w: a backup can only be restored into an empty storage", ErrInvalid)
	}
	if _, err := identify(storage, id.Group, id.Node); err != nil {
		return err
	}
	_, err = (&Config{Storage: storage, Voters: m.Voters, Learners: m.Learners, Backup: backup}).restoreBackup()
	return err
}

// restoreBackup saves the snapshot of Config.Backup in the Storage, as the first state of
// a new group.
func (c *Config) restoreBackup() (info SnapshotInfo, err error) {
	if len(c.Voters) == 0 {
		return info, fmt.Errorf("%w: Config.Voters is empty: must have the voters of the new group", ErrInvalid)
	}
	header := make([]byte, backupHeaderSize)
	if _, err := io.ReadFull(c.Backup, header); err != nil {
		return info, fmt.Errorf("%w: %w", errBackup, err)
	}
	if rest, ok := bytes.CutPrefix(header, []byte(backupMagic)); ok {
		if err := codec.CheckVersion("the backup", uint32(rest[0]), backupVersion); err != nil {
			return info, err
		}
	}
	numbers := header[len(backupMagic)+1:]
	info.Index, info.Term = binary.LittleEndian.Uint64(numbers), binary.LittleEndian.Uint64(numbers[8:])
	size := binary.LittleEndian.Uint64(numbers[16:])
	if !bytes.Equal(header, appendBackupHeader(nil, info, int64(size))) || size < snapshotHeaderSize+checksumSize {
		return info, fmt.Errorf("%w: wrong header", errBackup)
	}
	info.Index += skippedIndexes
	info.Membership = Membership{Voters: c.Voters, Learners: c.Learners}.Clone()
	w, err := c.Storage.CreateSnapshot(info)
	if err != nil {
		return info, err
	}
	defer func() { _ = w.Abort() }() // does nothing after Commit
	content := checksumVerifier{sum: newChecksum(), remaining: size - checksumSize}
	switch _, err := io.CopyN(io.MultiWriter(w, &content), c.Backup, int64(size)); {
	case errors.Is(err, io.EOF):
		return info, fmt.Errorf("%w: it ends too early", errBackup)
	case err != nil:
		return info, err
	}
	if err := content.verify(); err != nil {
		return info, fmt.Errorf("%w: %w", errBackup, err)
	}
	return info, w.Commit()
}
