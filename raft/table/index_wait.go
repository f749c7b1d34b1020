package table

// Lookups wait until their index is built, and so do the writes under a unique index of this program.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

// A progress is what the calls that need an index know of the upkeep.
type progress struct {
	usable    []*index         // those of this program that are claimed and ready, so no other node drops them
	obstacles map[*index]error // of the others, if they need an operator
	failure   error            // why the last command has failed or was not proposed, or nil
	over      chan struct{}    // closed when there is a newer progress
}

// replaceProgress wakes the waiting calls. Only the upkeep calls it.
func (db *DB) replaceProgress(now progress) {
	now.over = make(chan struct{})
	close(db.progress.Swap(&now).over)
}

// allows reports whether a call can rely on an index. The view can show a drop before the upkeep has seen it.
func (p *progress) allows(ix *index, v *view) bool {
	return slices.Contains(p.usable, ix) && v.isReady(ix)
}

// obstacleOf returns why a declared index cannot be built until an operator helps, or nil.
func (p *progress) obstacleOf(ix *index) error { return p.obstacles[ix] }

// causeFor returns what holds up a declared index, or nil if only time does.
func (p *progress) causeFor(ix *index) error {
	if errors.Is(p.failure, raft.ErrRemoved) { // such a node checks no obstacle again
		return p.failure
	}
	if obstacle := p.obstacleOf(ix); obstacle != nil {
		return obstacle
	}
	if errors.Is(p.failure, ErrFull) { // of another index
		return nil
	}
	return p.failure
}

// isFinal reports whether waiting would not end a cause. A member that does not answer may be about to start.
func isFinal(cause error) bool {
	if errors.Is(cause, raft.ErrUncertain) { // as during a removal; the next try has the plain cause
		return false
	}
	return errors.Is(cause, raft.ErrVersion) || errors.Is(cause, ErrFull) || errors.Is(cause, raft.ErrRemoved)
}

func notBuiltError(ix *index) error { return fmt.Errorf("table: the %v is not built yet", ix) }

// unusableError says what this node lacks before a call can rely on an index.
func (db *DB) unusableError(ix *index) error {
	if db.view.Load().isReady(ix) {
		return fmt.Errorf("table: the %v is built, but this node must first catch up and claim it", ix)
	}
	return notBuiltError(ix)
}

// checkReady returns an error while calls would wait for an index, or fail for want of it.
func (db *DB) checkReady() error {
	if db.node.Load() == nil { // it may still get declarations
		return nil
	}
	p := db.progress.Load()
	v := db.view.Load()
	for _, ix := range db.declared {
		if p.allows(ix, v) {
			continue
		}
		if db.node.Load().Status().NewGroup { // it begins only once the rollout has reached its other voters
			return nil
		}
		err := db.unusableError(ix)
		if cause := p.causeFor(ix); cause != nil {
			return fmt.Errorf("%w: %w", err, cause)
		}
		return err
	}
	return nil
}

// canRead reports whether no read through Local would wait. It asks the view, because the progress can be behind that.
func (db *DB) canRead() bool {
	if !db.caughtUp.Load() {
		return false
	}
	v := db.view.Load()
	isMissing := func(ix *index) bool { return !v.isReady(ix) }
	return !slices.ContainsFunc(db.declared, isMissing)
}

// missingUnique returns an index of this program that might not yet refuse a duplicate in a write, or nil.
func (db *DB) missingUnique(w *row) *index {
	if w.deleted || db.node.Load() == nil {
		return nil
	}
	for _, ix := range db.declared {
		if ix.unique && ix.covers(w.key) && !db.progress.Load().allows(ix, db.view.Load()) {
			return ix
		}
	}
	return nil
}

// awaitUnique waits until no index of this program is missing for a write.
func (db *DB) awaitUnique(ctx context.Context, w *row) error {
	for {
		ix := db.missingUnique(w)
		if ix == nil {
			return nil
		}
		// No build goes on without a leader, and only this error says why there is none, as before "parley init".
		if _, err := db.current(ctx); err != nil {
			return fmt.Errorf("%w: %w", raft.ErrDropped, err)
		}
		if _, err := db.awaitIndex(ctx, ix); err != nil {
			return err
		}
	}
}

// awaitIndex returns a view in which an index is ready. It does not wait for what only an operator can change.
func (db *DB) awaitIndex(ctx context.Context, ix *index) (*view, error) {
	for {
		p := db.progress.Load()
		v := db.view.Load()
		if p.allows(ix, v) {
			return v, nil
		}
		cause := p.causeFor(ix)
		if isFinal(cause) {
			return nil, fmt.Errorf("%w: %w: %w", raft.ErrDropped, db.unusableError(ix), cause)
		}
		err := db.awaitProgress(ctx, p)
		if err == nil {
			continue
		}
		err = fmt.Errorf("%w: %w: %w", raft.ErrDropped, db.unusableError(ix), err)
		if cause == nil {
			return nil, err
		}
		// The cause is only a text, because it may match ErrUncertain, and this call has written nothing.
		return nil, fmt.Errorf("%w: %s", err, cause.Error())
	}
}

// awaitProgress waits until p is out of date.
func (db *DB) awaitProgress(ctx context.Context, p *progress) error {
	select {
	case <-p.over:
		return nil
	case <-db.ended:
		return raft.ErrClosed
	case <-ctx.Done():
		return transport.ContextError(ctx)
	}
}
