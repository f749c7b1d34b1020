package raft

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"
)

// A follower that needs a snapshot requests it from the leader in pieces. This file
// answers the requests. snapshot_fetch.go sends them.

const (
	// pieceSize is the size of a piece. The whole response has less than 64 KiB.
	pieceSize = 60 << 10
	// maxServedPieces is the number of pieces that a host reads for other nodes at the
	// same time: 30 MiB. Further requests get ErrOverloaded.
	maxServedPieces = 512
	// maxOpenSnapshots is the number of snapshots that a node keeps open for followers.
	maxOpenSnapshots = 4
	// openSnapshotTimeout is the number of election timeouts after which a node closes a
	// snapshot that no follower reads.
	openSnapshotTimeout = 10
)

// snapshotTransfers are the snapshots that a node copies from another node or to other
// nodes. Node.mu guards all fields.
type snapshotTransfers struct {
	fetching   bool
	lastError  error           // of the last copy from another node
	lastWanted uint64          // the index of that snapshot
	open       []*openSnapshot // in the order of their last use
}

// An openSnapshot is a snapshot that followers read. It stays open when the node takes a
// newer one, so that a follower can copy all of it.
type openSnapshot struct {
	SnapshotReader
	info     SnapshotInfo
	lastUsed time.Duration
	users    int  // requests that are reading it
	expired  bool // not in snapshotTransfers.open any more; the last user closes it
}

// expireAllSnapshots expires all open snapshots. The caller holds mu.
func (n *Node) expireAllSnapshots() {
	for len(n.snapshots.open) > 0 {
		n.expireOldestSnapshot()
	}
}

// expireUnusedSnapshots expires the snapshots that were not used for a long time. The
// caller holds mu.
func (n *Node) expireUnusedSnapshots(now time.Duration) {
	for len(n.snapshots.open) > 0 && now-n.snapshots.open[0].lastUsed > openSnapshotTimeout*n.config.Election {
		if s := n.snapshots.open[0]; n.retention.isHeld(s.info.Index) { // its requests may wait for those of other groups
			n.snapshots.open = append(n.snapshots.open[1:], s)
			s.lastUsed = now
			continue
		}
		n.expireOldestSnapshot()
	}
}

// expireOldestSnapshot expires the snapshot that was not used for the longest time. The
// caller holds mu.
func (n *Node) expireOldestSnapshot() {
	t := &n.snapshots
	s := t.open[0]
	t.open = slices.Delete(t.open, 0, 1)
	s.expired = true
	if s.users == 0 {
		n.workers.Go(func() { _ = s.Close() }) // on its own goroutine, because other groups may be waiting for this one
	}
}

// handlePieceRequest returns a piece of a snapshot to a follower: the size of the
// snapshot, its description if it is the first piece, and the data. Index 0 means the
// newest snapshot.
func (n *Node) handlePieceRequest(from string, q *request) ([]byte, error) {
	served := &n.host.servedPieces
	defer served.Add(-1)
	if served.Add(1) > maxServedPieces {
		return nil, fmt.Errorf("%w: %d pieces of snapshots are being read", ErrOverloaded, maxServedPieces)
	}
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return nil, ErrClosed
	}
	n.workers.Add(1) // Close waits, because the Storage may be closed after it
	n.mu.Unlock()
	defer n.workers.Done()
	s, err := n.openSnapshot(q.index, q.term)
	if err != nil {
		return nil, err
	}
	defer n.releaseSnapshot(s)
	n.mu.Lock()
	n.retention.hold(n.host.now(), from, s.info.Index)
	n.mu.Unlock()
	size := uint64(s.Size())
	if q.offset > size {
		return nil, fmt.Errorf("%w: offset %d of %d bytes", errSnapshot, q.offset, size)
	}
	b := binary.AppendUvarint(make([]byte, 0, pieceSize+64), size)
	var info []byte
	if q.offset == 0 {
		info, _ = s.info.AppendBinary(nil) // the error is always nil
	}
	b = binary.AppendUvarint(b, uint64(len(info)))
	b = append(b, info...)
	start := len(b)
	b = slices.Grow(b, pieceSize)[:start+int(min(pieceSize, size-q.offset))]
	if got, err := s.ReadAt(b[start:], int64(q.offset)); got < len(b)-start {
		return nil, fmt.Errorf("%w: %d bytes at offset %d: %w", errSnapshot, got, q.offset, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return b, nil
}

// openSnapshot returns the snapshot at an index and a term, if it is open or the newest
// one. Call releaseSnapshot afterwards.
func (n *Node) openSnapshot(index, term uint64) (*openSnapshot, error) {
	n.mu.Lock()
	s := n.useOpenSnapshot(index, term, n.host.now())
	n.mu.Unlock()
	if s != nil {
		return s, nil
	}
	reader, err := n.config.Storage.OpenSnapshot()
	if err != nil {
		return nil, err
	}
	info := reader.Info()
	if index == 0 {
		index, term = info.Index, info.Term
	}
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	if info.Index != index || info.Term != term || n.closed {
		n.toClose = append(n.toClose, reader)
		return nil, fmt.Errorf("%w: the newest is at index %d of term %d", ErrNoSnapshot, info.Index, info.Term)
	}
	if s := n.useOpenSnapshot(index, term, now); s != nil { // another request has opened it in the meantime
		n.toClose = append(n.toClose, reader)
		return s, nil
	}
	if len(n.snapshots.open) == maxOpenSnapshots {
		n.expireOldestSnapshot()
	}
	s = &openSnapshot{SnapshotReader: reader, info: info, lastUsed: now, users: 1}
	n.snapshots.open = append(n.snapshots.open, s)
	return s, nil
}

// useOpenSnapshot returns a snapshot if it is open, or nil. The caller holds mu.
func (n *Node) useOpenSnapshot(index, term uint64, now time.Duration) *openSnapshot {
	t := &n.snapshots
	i := slices.IndexFunc(t.open, func(s *openSnapshot) bool { return s.info.Index == index && s.info.Term == term })
	if i < 0 {
		return nil
	}
	s := t.open[i]
	t.open = append(slices.Delete(t.open, i, i+1), s)
	s.lastUsed = now
	s.users++
	return s
}

func (n *Node) releaseSnapshot(s *openSnapshot) {
	n.mu.Lock()
	s.users--
	closeIt := s.expired && s.users == 0
	n.mu.Unlock()
	if closeIt {
		_ = s.Close()
	}
}
