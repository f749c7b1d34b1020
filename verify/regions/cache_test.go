package regions

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/parley-go/parley/cache"
)

// caches starts three nodes without connections, and watches their status.
func (c *cell) caches() (caches []*cache.Cache) {
	for _, name := range names {
		n := must(cache.Start(cache.Config{Transport: c.join(name), Members: names, Load: func(context.Context, string) ([]byte, error) {
			if name != "b" {
				c.fault("false death", "a key of b was loaded on "+name)
			}
			return c.body(0), nil
		}}))
		c.closeLater(n.Close)
		caches = append(caches, n)
	}
	c.watch(100*ms, func() {
		for _, n := range caches {
			if u := n.Stats().Unreachable; len(u) > 0 {
				c.fault("alarm", fmt.Sprint(u))
			}
		}
	})
	return caches
}

func cacheGet(c *cell) operation {
	caches := c.caches()
	c.watch(time.Second, func() {
		if err := caches[1].Invalidate(c.ctx, "other"); err != nil {
			c.fault("error", fmt.Sprint(err))
		}
	})
	owners := threeOwners()
	return func(ctx context.Context, i int) error {
		item, err := caches[0].Get(ctx, keyOfB(owners, i, 0))
		return c.whole(item.Value, err)
	}
}

// The first call to a member is a fetch, an invalidation or a check.
func TestCacheWithoutConnections(t *testing.T) {
	for _, idle := range []time.Duration{0, 450 * ms, 1050 * ms} {
		onCell(t, hardestLink, 100_000, func(c *cell) {
			caches := c.caches()
			pause(idle)
			c.running.Go(func() {
				if err := caches[2].Invalidate(c.ctx, "other"); err != nil {
					c.fault("invalidation", err.Error())
				}
			})
			must(caches[0].Get(c.ctx, keyOfB(threeOwners(), 0, 0)))
			pause(5 * time.Second)
		})
	}
}
