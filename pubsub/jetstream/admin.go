package jetstream

// This file has the methods with which operators inspect and change groups. Only a method that
// changes a group of format 1 converts it, because monitoring needs no right to write.

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/parley-go/parley/pubsub"
)

// ask sends one request to the owner of a group.
func (g *storedGroup) ask(ctx context.Context, q *request) (response, error) {
	m := g.join()
	defer m.leave()
	return m.call(ctx, q, g.broker.config.Timeout)
}

// Status says how far a group is behind, and why.
func (b *Broker) Status(ctx context.Context, topic, group string) (status pubsub.Status, err error) {
	defer addCause(ctx, &err)
	g, err := b.loadGroup(ctx, topic, group)
	if err != nil {
		return status, err
	}
	if g.isPartitioned() {
		if status, err = g.partitionedStatus(ctx); !errors.Is(err, pubsub.ErrNotFound) {
			return status, err
		}
		if current, reloadErr := g.reload(ctx); reloadErr != nil || current.isPartitioned() {
			return status, err
		}
	}
	r, err := g.ask(ctx, &request{op: opStatus})
	return r.status, err
}

// MoveGroup makes a group continue at a position. See [pubsub.Admin]. Like all calls that change a
// group, it converts a group of v0.2.0, and returns ErrUnavailable while consumers use that format.
func (b *Broker) MoveGroup(ctx context.Context, topic, group string, to pubsub.Position) (err error) {
	defer addCause(ctx, &err)
	if _, err := (pubsub.Group{Name: group, Start: to}).WithDefaults(); err != nil {
		return err
	}
	g, err := b.loadGroup(ctx, topic, group)
	if err != nil {
		return err
	}
	info, err := g.topicInfo(ctx)
	if err != nil {
		return err
	}
	offset, err := b.resolveWithin(ctx, info, to)
	if err != nil {
		return err
	}
	if err := g.upgrade(ctx); err != nil {
		return err
	}
	_, err = g.ask(ctx, &request{op: opMove, from: offset})
	return err
}

// DeadLetters yields the messages that a group has given up on.
func (b *Broker) DeadLetters(ctx context.Context, topic, groupName string) iter.Seq2[pubsub.DeadLetter, error] {
	return iterate(ctx, func(yield func(pubsub.DeadLetter) bool) error {
		g, err := whenAvailable(ctx, b, func() (*storedGroup, error) { return b.loadGroup(ctx, topic, groupName) })
		if err != nil {
			return err
		}
		defer g.join().leave() // calls of Redeliver in the loop share one owner
		list := g.ask
		if g.isPartitioned() {
			list = g.nextPartitionedLetter
		}
		for next, end := uint64(1), g.info.State.LastSeq+1; next < end; {
			r, err := whenAvailable(ctx, b, func() (response, error) { return list(ctx, &request{op: opListLetters, from: next, end: end}) })
			if err != nil {
				return err
			}
			for _, e := range r.entries {
				offset, number := e.Offset, e.letter
				e.Redeliver = func(ctx context.Context) error { return g.removeLetter(ctx, opRedeliver, offset, number) }
				e.Discard = func(ctx context.Context) error { return g.removeLetter(ctx, opDiscard, offset, number) }
				if err := b.checkRunning(ctx); err != nil || !yield(e.DeadLetter) {
					return err
				}
			}
			next = r.next
		}
		return nil
	})
}

// removeLetter redelivers or discards a dead letter.
func (g *storedGroup) removeLetter(ctx context.Context, op op, offset pubsub.Offset, number uint64) (err error) {
	defer addCause(ctx, &err)
	if g, err = g.reload(ctx); err != nil {
		return err
	}
	if err := g.upgrade(ctx); err != nil {
		return err
	}
	r, err := g.ask(ctx, &request{op: op, from: number, end: number + 1})
	if err == nil && r.count == 0 {
		return fmt.Errorf("%w: the dead letter with offset %d was removed before", pubsub.ErrNotFound, offset)
	}
	return err
}

// RedeliverAll redelivers the dead letters of a group, and returns how many those were. After
// ErrUnavailable, it may have redelivered more.
func (b *Broker) RedeliverAll(ctx context.Context, topic, group string) (int, error) {
	return b.removeLetters(ctx, opRedeliver, topic, group)
}

// DiscardAll is like RedeliverAll, but discards the dead letters.
func (b *Broker) DiscardAll(ctx context.Context, topic, group string) (int, error) {
	return b.removeLetters(ctx, opDiscard, topic, group)
}

func (b *Broker) removeLetters(ctx context.Context, op op, topic, group string) (count int, err error) {
	defer addCause(ctx, &err)
	g, err := b.loadGroup(ctx, topic, group)
	if err != nil {
		return 0, err
	}
	if err := g.upgrade(ctx); err != nil {
		return 0, err
	}
	defer g.join().leave()
	for next, end := uint64(1), g.info.State.LastSeq+1; next < end && err == nil; {
		var r response
		r, err = g.ask(ctx, &request{op: op, from: next, end: end})
		next, count = r.next, count+r.count
	}
	return count, err
}
