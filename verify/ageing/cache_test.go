package ageing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/internal/testkit/agetest"
	"github.com/parley-go/parley/transport"
)

func valueOfKey(key string) string { return fmt.Sprintf("%1000s", key) }

func cacheFleet(w *world, members func() []string) *fleet[*cache.Cache] {
	load := func(_ context.Context, key string) ([]byte, error) { return []byte(valueOfKey(key)), nil }
	return newFleet(w, admin.Cache, func(t transport.Transport) *cache.Cache {
		return must(cache.Start(cache.Config{Load: load, Transport: t, Members: members(), MaxBytes: 64 << 10}))
	})
}

func readNewKeys(ctx context.Context, c *cache.Cache, event int) error {
	for j := range 10 {
		key := newName(10*event + j)
		item, err := c.Get(ctx, key)
		if err := errors.Join(err, expect(key, string(item.Value), valueOfKey(key))); err != nil {
			return err
		}
	}
	return nil
}

// cacheMembers keeps two members, and replaces the third by one with a new name.
func cacheMembers(w *world) agetest.System {
	members := []string{"a", "b", newName(0)}
	f := cacheFleet(w, func() []string { return members })
	f.start(members...)
	grows := formerCacheMember.Plus(invalidatedKey).Times(2)
	return agetest.System{Grows: grows, Status: f.status, Settle: sleep(time.Minute), Event: func(i int) error {
		f.stop(newName(i - 1))
		members = []string{"a", "b", newName(i)}
		f.start(newName(i))
		for _, c := range f.nodes {
			check(c.SetMembers(members))
		}
		time.Sleep(5 * time.Second)
		return errors.Join(readNewKeys(w.Context(), f.nodes["a"], i), f.nodes[newName(i)].Invalidate(w.Context(), newName(10*i)))
	}}
}

func cacheHungMember(w *world) agetest.System {
	f := cacheFleet(w, func() []string { return abc })
	f.start(abc...)
	time.Sleep(time.Minute)
	w.hung.Store("c")
	return agetest.System{
		Grows:  invalidatedKey.Times(2),
		Status: f.status,
		Event: func(i int) error {
			time.Sleep(time.Second)
			_ = f.nodes["b"].Invalidate(w.Context(), newName(10*i-1)) // fails, because it cannot reach all members
			return readNewKeys(w.Context(), f.nodes["a"], i)
		},
		Recover: func() error {
			w.hung.Store("")
			time.Sleep(2 * time.Minute)
			return readNewKeys(w.Context(), f.nodes["c"], 0)
		},
	}
}
