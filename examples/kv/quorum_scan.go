package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"

	"github.com/parley-go/parley/quorum"
)

// Keys lists keys in ascending order. A cursor is valid only on this node, until it restarts.
func (s *quorumStore) Keys(ctx context.Context, prefix string, from uint64, count int) (keys []string, next uint64, err error) {
	after, ok := s.cursors.use(from)
	if !ok {
		return nil, 0, replyError("ERR invalid cursor: with -mode ap, continue a SCAN on the same server, or begin again with 0")
	}
	for r := (quorum.Range{Prefix: prefix, After: after}); ; {
		r.Limit = min(count, quorum.MaxList)
		var page []string
		if page, r.After, err = s.listPage(ctx, r); err != nil {
			return nil, 0, explainTimeout(ctx, err, len(keys))
		}
		if keys = append(keys, page...); r.After == "" {
			return keys, 0, nil
		}
		if count -= r.Limit; count == 0 {
			return keys, s.cursors.add(r.After, from), nil
		}
	}
}

func (s *quorumStore) countKeys(pageContext func() context.Context) (count int, err error) {
	err = s.forEachPage(pageContext, "", func(page []string) error {
		count += len(page)
		return nil
	})
	return count, err
}

// forEachPage keeps only one page of keys at a time. pageContext returns the context of the next page.
func (s *quorumStore) forEachPage(pageContext func() context.Context, prefix string, visit func(page []string) error) error {
	for after, count := "", 0; ; {
		ctx := pageContext()
		page, next, err := s.listPage(ctx, quorum.Range{Prefix: prefix, After: after})
		if err != nil {
			return explainTimeout(ctx, err, count)
		}
		if err := visit(page); err != nil || next == "" {
			return err
		}
		after, count = next, count+len(page)
	}
}

// listPage looks at the values, because the store does not know the time of expiry of those that
// were stored with Put: by v0.2.0, or before the node had heard from all members.
func (s *quorumStore) listPage(ctx context.Context, r quorum.Range) (keys []string, next string, err error) {
	keys, next, err = s.store.ListFunc(ctx, r, func(_ string, value []byte) (bool, error) {
		it, err := decodeItem(value)
		return err == nil && !it.expired(s.Now()), err
	})
	if _, isUnreadable := errors.AsType[unreadableError](err); isUnreadable {
		return nil, "", err
	}
	return keys, next, noQuorum(err)
}

// cursors has the keys that the cursors of SCAN stand for, because Redis clients take only
// numbers. It is safe for concurrent use.
type cursors struct {
	mu      sync.Mutex
	byID    map[uint64]cursor // guarded by mu
	created uint64            // guarded by mu
}

type cursor struct {
	after    string
	previous uint64 // the cursor of the same scan before this one
	number   uint64 // in the order of creation
}

// maxCursors limits the cursors. Above it, the node forgets the oldest one.
const maxCursors = 4096

// use returns the key of a cursor. The client has then no use for the previous cursor, but it may
// send this one again after an error.
func (c *cursors) use(id uint64) (after string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	found, ok := c.byID[id]
	delete(c.byID, found.previous)
	return found.after, ok || id == 0
}

func (c *cursors) add(after string, previous uint64) (id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.byID) >= maxCursors {
		oldest, lowest := uint64(0), c.created
		for id, other := range c.byID {
			if other.number <= lowest {
				oldest, lowest = id, other.number
			}
		}
		delete(c.byID, oldest)
	}
	c.created++
	id = 1 + rand.Uint64N(1<<53-1) // differs from those of other nodes, and fits into a number of JavaScript
	c.byID[id] = cursor{after, previous, c.created}
	return id
}
