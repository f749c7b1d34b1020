package raft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/codec"
)

// sourceTimeout is the number of election timeouts after which a node gives up a snapshot if no
// piece arrives.
const sourceTimeout = 10

var (
	errNotNeeded     = errors.New("raft: the node has received the entries of the snapshot")
	errNoAnswer      = errors.New("raft: the node with the snapshot does not answer")
	errSaveSnapshot  = errors.New("raft: saving a snapshot from the leader")
	errStorageExited = errors.New("the storage ended the goroutine that called it")
)

// A snapshotFetch copies a snapshot from the leader that has offered it.
//
// It continues with the same snapshot if the leader changes, or if the leader offers a
// newer one. Otherwise a follower of a leader that takes snapshots often would never
// finish.
type snapshotFetch struct {
	node   *Node
	info   SnapshotInfo
	source string // the leader that has offered the snapshot
	window *fetchWindow
}

// startFetch starts to copy the snapshot that the leader offers. The caller holds mu.
func (n *Node) startFetch() {
	if n.core.Role() == core.Leader {
		n.core.OfferedSnapshot = SnapshotInfo{}
		return
	}
	n.snapshots.fetching = true
	f := &snapshotFetch{node: n, info: n.core.OfferedSnapshot, source: n.core.Leader()}
	n.workers.Go(func() { f.run(n.requestContext) })
}

func (f *snapshotFetch) run(ctx context.Context) {
	err := fmt.Errorf("%w: %w", errSaveSnapshot, errStorageExited) // the error if fetch never returns
	defer func() { f.finish(err) }()
	f.window = f.node.host.fetches.join(f.source)
	defer f.node.host.fetches.leave(f.source)
	err = f.fetch(ctx)
}

// finish passes the snapshot to the applier, or logs the error. If the storage could
// not save the snapshot, the node stops, because it cannot continue without it.
func (f *snapshotFetch) finish(err error) {
	n := f.node
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	n.snapshots.fetching, n.snapshots.lastError = false, nil
	switch {
	case n.closed:
	case errors.Is(err, errSaveSnapshot):
		n.fail(err)
	case err != nil:
		level := slog.LevelInfo
		if !errors.Is(err, errNotNeeded) {
			level = slog.LevelWarn
			n.snapshots.lastError, n.snapshots.lastWanted = err, f.info.Index
		}
		n.log(level, "snapshot not copied", slog.String("from", f.source), slog.Uint64("index", f.info.Index), slog.Any("error", err))
		n.core.SnapshotFailed(now)
	default:
		n.stats.Fetched++
		n.snapshots.fetching = true // until installSnapshot
		n.applier.toRestore = &f.info
	}
}

// fetch requests all pieces, writes them in order, and commits the snapshot.
func (f *snapshotFetch) fetch(ctx context.Context) error {
	n := f.node
	first, err := f.requestFirstPiece(ctx)
	if err != nil {
		return err
	}
	w, err := n.config.Storage.CreateSnapshot(f.info)
	if err != nil {
		return fmt.Errorf("%w: %w", errSaveSnapshot, err)
	}
	defer func() { _ = w.Abort() }() // does nothing after Commit
	if err := f.copyPieces(ctx, first, w); err != nil {
		return err
	}
	now := n.lock()
	needed := !n.closed && n.core.BeginInstall(now, f.info)
	n.flushAndUnlock(now, nil)
	if !needed {
		return errNotNeeded
	}
	if err := w.Commit(); err != nil {
		return fmt.Errorf("%w: %w", errSaveSnapshot, err)
	}
	return nil
}

// requestFirstPiece returns the first piece, and completes f.info. If the source has replaced the
// snapshot since its offer, the fetch continues with the newest one.
func (f *snapshotFetch) requestFirstPiece(ctx context.Context) (snapshotPiece, error) {
	if err := f.acquire(ctx); err != nil {
		return snapshotPiece{}, err
	}
	first, err := f.requestPiece(ctx, f.info.Index, 0)
	f.node.mu.Lock()
	replaced := f.node.core.OfferedSnapshot.Index > f.info.Index
	f.node.mu.Unlock()
	if replaced && errors.As(err, new(*remoteError)) && f.acquire(ctx) == nil {
		first, err = f.requestPiece(ctx, 0, 0)
	}
	if err != nil {
		return first, err
	}
	if err := f.info.UnmarshalBinary(first.info); err != nil {
		return first, fmt.Errorf("%w, from %s", err, f.source)
	}
	return first, nil
}

// copyPieces writes the first piece, and requests and writes the others.
func (f *snapshotFetch) copyPieces(ctx context.Context, first snapshotPiece, w SnapshotWriter) error {
	type result struct {
		data []byte
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer cancel()
	content := checksumVerifier{sum: newChecksum(), remaining: first.size - checksumSize}
	size := uint64(len(first.data)) // of all pieces except the last one
	requested := size
	var pending []chan result // of the requested pieces, in order
	for data := first.data; ; {
		if _, err := w.Write(data); err != nil {
			return fmt.Errorf("%w: %w", errSaveSnapshot, err)
		}
		_, _ = content.Write(data) // the error is always nil
		for len(pending) < f.window.share() && requested < first.size {
			if err := f.acquire(ctx); err != nil {
				return err
			}
			offset, done := requested, make(chan result, 1)
			requests.Go(func() {
				piece, err := f.requestPiece(ctx, f.info.Index, offset)
				if err == nil && (piece.size != first.size || uint64(len(piece.data)) != min(size, first.size-offset)) {
					err = fmt.Errorf("%w: %s has sent a piece of another snapshot", errSnapshot, f.source)
				}
				done <- result{piece.data, err}
			})
			pending = append(pending, done)
			requested += size
		}
		if len(pending) == 0 {
			return content.verify()
		}
		next := <-pending[0]
		if next.err != nil {
			return next.err
		}
		data, pending = next.data, pending[1:]
	}
}

// acquire waits for a place in the window. The wait counts as silence of the source, so that
// many groups give up a dead source at the same time.
func (f *snapshotFetch) acquire(ctx context.Context) error {
	began := f.node.host.now()
	if err := f.window.acquire(ctx); err != nil {
		return err
	}
	if f.sourceIsGone(began) {
		f.window.release()
		return errNoAnswer
	}
	return nil
}

// requestPiece requests the piece at an offset until the source answers, or until there
// is a reason to give up the snapshot. It releases the caller's place in the window.
func (f *snapshotFetch) requestPiece(ctx context.Context, index, offset uint64) (snapshotPiece, error) {
	n := f.node
	q := request{op: opSnapshot, index: index, term: f.info.Term, offset: offset}
	for began, timeout := n.host.now(), n.config.Election; ; {
		if err := f.checkNeeded(); err != nil {
			f.window.release()
			return snapshotPiece{}, err
		}
		sent := n.host.now()
		response, err := f.call(ctx, &q, timeout)
		if err == nil {
			f.window.arrived(sent, n.host.now(), n.config.Election/8, len(response))
		} else {
			f.window.failed()
		}
		f.window.release()
		switch {
		case err == nil:
			return decodePiece(response)
		case errors.Is(err, errTimeout) && offset == 0: // the time that a piece needs is not known yet
			timeout *= 2
		case errors.Is(err, ErrOverloaded):
			began = n.host.now() // the source is not silent
		case errors.As(err, new(*remoteError)):
			return snapshotPiece{}, err // the source does not have the snapshot any more
		}
		if f.sourceIsGone(began) {
			return snapshotPiece{}, fmt.Errorf("%w: %w", errNoAnswer, err)
		}
		if err := sleep(ctx, n.config.Heartbeat); err != nil {
			return snapshotPiece{}, err
		}
		if err := f.acquire(ctx); err != nil {
			return snapshotPiece{}, err
		}
	}
}

// call sends one request. It returns errTimeout if the request is lost.
func (f *snapshotFetch) call(ctx context.Context, q *request, timeout time.Duration) ([]byte, error) {
	n := f.node
	sent := n.host.now()
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	watcher.Go(func() {
		for sleep(ctx, n.config.Heartbeat) == nil {
			if f.window.isLost(sent, n.host.now(), timeout) || f.sourceIsGone(sent) {
				cancel(errTimeout)
			}
		}
	})
	target := n.target(f.source)
	target.timeout = maxFetchWindow * sourceTimeout * n.config.Election // the watcher ends the call earlier
	return n.requests.call(ctx, target, q)
}

// checkNeeded returns an error if the node does not need the snapshot any more.
func (f *snapshotFetch) checkNeeded() error {
	n := f.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.unavailable(); err != nil {
		return err
	}
	if n.core.CommitIndex() >= f.info.Index {
		return errNotNeeded
	}
	return nil
}

// sourceIsGone reports whether the source has sent no piece for too long since the time began. If
// there is another leader, one election timeout is enough, because the node can copy the snapshot
// of that leader.
func (f *snapshotFetch) sourceIsGone(began time.Duration) bool {
	n := f.node
	limit := sourceTimeout * n.config.Election
	n.mu.Lock()
	if n.core.Leader() != "" && n.core.Leader() != f.source {
		limit = n.config.Election
	}
	n.mu.Unlock()
	return f.window.silence(began, n.host.now()) >= limit
}

// A snapshotPiece is the answer to a request for a piece.
type snapshotPiece struct {
	size uint64 // of the whole snapshot
	info []byte // the encoded SnapshotInfo, only with the first piece
	data []byte
}

func decodePiece(response []byte) (p snapshotPiece, err error) {
	r := codec.Reader{Rest: response}
	p.size = r.Uvarint()
	p.info = r.Take(r.Uvarint())
	p.data = r.Rest
	if r.Err != nil || p.size < snapshotHeaderSize+checksumSize || p.size > math.MaxInt64 || len(p.data) == 0 || len(p.data) > pieceSize {
		return snapshotPiece{}, fmt.Errorf("%w: a piece of a snapshot", errMalformed)
	}
	return p, nil
}

// A checksumVerifier compares the contents of a snapshot with the checksum at their end.
type checksumVerifier struct {
	sum       hash.Hash32
	remaining uint64 // bytes before the checksum
	checksum  []byte
}

// Write adds the next part of the contents. The error is always nil.
func (v *checksumVerifier) Write(data []byte) (int, error) {
	n := min(uint64(len(data)), v.remaining)
	v.sum.Write(data[:n])
	v.remaining -= n
	v.checksum = append(v.checksum, data[n:]...)
	return len(data), nil
}

func (v *checksumVerifier) verify() error {
	if len(v.checksum) != checksumSize || binary.LittleEndian.Uint32(v.checksum) != v.sum.Sum32() {
		return fmt.Errorf("%w: wrong checksum", errSnapshot)
	}
	return nil
}

var errInSnapshot = errors.New("raft: the entry is part of a snapshot from the leader")

// installSnapshot restores the state machine from a snapshot that was copied from the
// leader. The applier calls it between two batches.
func (n *Node) installSnapshot(info SnapshotInfo) {
	err := n.restoreFromStorage(info)
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	n.applier.toRestore, n.snapshots.fetching = nil, false
	if n.closed {
		return
	}
	if err != nil {
		n.fail(fmt.Errorf("raft: restoring a snapshot from the leader: %w", err))
		return
	}
	n.applier.index = info.Index
	n.core.SnapshotInstalled(now, info)
	n.unapplied, n.unappliedIndex = 0, info.Index
	n.log(slog.LevelInfo, "snapshot restored", slog.Uint64("index", info.Index))
	for _, w := range n.takeWaiters(info.Index, info.Term, nil) {
		if w.index > info.Index {
			w.finish(nil, errReplaced)
		} else {
			w.finish(nil, uncertain(errInSnapshot))
		}
	}
	n.notifyAppliedWaiters()
}
