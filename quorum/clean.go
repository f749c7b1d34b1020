package quorum

import (
	"context"
	"errors"
	"slices"

	"github.com/parley-go/parley/quorum/internal/core"
	"github.com/parley-go/parley/quorum/internal/placement"
)

// A cleaner removes the records that a node no longer needs: purged tombstones, and
// keys that other nodes own now. Package core says when that is safe.
type cleaner struct {
	state    *stateKeeper
	records  *records
	newRound func(keyRequest) *round
	stats    *counters

	last core.CleanFinished // of the last complete pass
}

var errHandOver = errors.New("quorum: some owners lack keys that this node no longer owns")

func (c *cleaner) clean(ctx context.Context) error {
	s := c.state.load()
	if err := c.records.waitForUpdates(ctx); err != nil {
		return err
	}
	if _, err := c.state.apply(ctx, core.CleanStarted{Began: s}); err != nil {
		return err
	}
	result := core.CleanFinished{Began: s, HasOld: true, HasForeign: c.last.HasForeign}
	if c.needsPass(s) {
		var err error
		if result, err = c.removeRecords(ctx, s); err != nil {
			return err
		}
		c.last = result
	}
	if _, err := c.state.apply(ctx, result); err != nil || !result.HasForeign {
		return err
	}
	return errHandOver
}

func (c *cleaner) needsPass(s *core.State) bool {
	v, last := s.View(), c.last.Began
	switch {
	case v.ID.Epoch == 0 && s.Marks().Purged == 0:
		return false
	case last == nil || last.View() != v || last.Marks().Purged != s.Marks().Purged:
		return true
	}
	allUp := !slices.ContainsFunc(v.Members, func(name string) bool { return s.Peer(name).Failures > 0 })
	return c.last.HasForeign && allUp
}

// removeRecords makes one pass over the index.
func (c *cleaner) removeRecords(ctx context.Context, s *core.State) (core.CleanFinished, error) {
	v, marks := s.View(), s.Marks()
	result := core.CleanFinished{Began: s}
	if !s.IsMember() && !v.Siblings { // a node that was removed from a Store keeps its data
		result.HasOld = true
		return result, nil
	}
	for page := range c.records.index.pages {
		var tombstones, foreign []string
		for _, e := range page {
			switch {
			case !v.Owns(e.Key):
				foreign = append(foreign, e.Key)
			case marks.IsPurged(e.Time, e.Deleted):
				tombstones = append(tombstones, e.Key)
			case e.Time < marks.Purged:
				result.HasOld = true
			}
		}
		kept := make([]bool, len(foreign))
		err := errors.Join(
			inParallel(tombstones, func(_ int, key string) error { return c.removeTombstone(ctx, marks, key) }),
			callInParallel(foreign, func(i int, key string) (err error) {
				kept[i], err = c.handOver(ctx, v, key)
				return err
			}),
			ctx.Err(),
		)
		if err != nil {
			return result, err
		}
		if slices.Contains(kept, true) {
			result.HasOld, result.HasForeign = true, s.IsMember() // a node that was removed does not try again
		}
	}
	return result, nil
}

func (c *cleaner) removeTombstone(ctx context.Context, marks core.Marks, key string) error {
	_, removed, err := c.records.update(ctx, key, func(old Record) (Record, error) {
		if !marks.IsPurged(old.Version.Time, old.Deleted) {
			return old, nil // written again
		}
		return Record{}, nil
	})
	if removed {
		c.stats.tombstonesRemoved.Add(1)
	}
	return err
}

// handOver makes sure that the owners have the record of a key, and deletes it if all do.
func (c *cleaner) handOver(ctx context.Context, v *placement.View, key string) (kept bool, err error) {
	record, err := c.records.get(ctx, key)
	if err != nil {
		return true, err
	}
	if !record.Version.IsZero() {
		switch verdict, err := c.offer(ctx, v, key, record); verdict {
		case core.Keep:
			return true, nil
		case core.Retry, core.Restore:
			return true, errors.Join(errHandOver, err)
		}
	}
	_, _, err = c.records.update(ctx, key, func(old Record) (Record, error) {
		if c.state.load().View() != v || !old.equal(record) {
			return old, core.ErrViewChanged
		}
		return Record{}, nil
	})
	return false, err
}

// offer asks the owners for their digests, and sends the record to those that have another one.
func (c *cleaner) offer(ctx context.Context, v *placement.View, key string, record Record) (core.Verdict, error) {
	s, g, digest := c.state.load(), v.GroupOf(key), digestOf(key, record)
	t := c.ask(ctx, v, s.Reachable(g), keyRequest{kind: getVersion, key: key})
	// The verdict relies on reports, so it counts only the incarnations that have sent them.
	t.answered &= g.Filter(func(i int, name string) bool {
		return t.answered.Has(i) && t.acks[i].incarnations[i] == s.Peer(name).Incarnation
	})
	holders := t.answered & g.Filter(func(i int, _ string) bool { return t.acks[i].digest == digest })
	// Without a settled mark, owners refuse a value that may have been deleted.
	q := keyRequest{kind: repairRecord, key: key, record: record}
	for {
		t = c.ask(ctx, v, (t.answered|t.failedWith(errTooOld))&^holders, q)
		holders |= t.answered
		verdict := s.JudgeHandOver(g, record.Version.Time, holders, t.failedWith(errTooOld))
		if verdict != core.Restore || q.settled == maxTime {
			return verdict, errors.Join(t.errs...)
		}
		q.settled = maxTime
	}
}

// ask returns the answers of some owners of the view v.
func (c *cleaner) ask(ctx context.Context, v *placement.View, owners placement.OwnerSet, q keyRequest) *tally {
	r := c.newRound(q)
	defer r.cancel()
	if r.view != v {
		return newTally(v, v.GroupOf(q.key))
	}
	r.send(owners)
	r.waitForAll(ctx)
	return r.tally
}
