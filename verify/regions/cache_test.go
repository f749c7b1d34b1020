package regions

import (
	"context"
	"fmt"
	"time"

	"github.com/parley-go/parley/cache"
)

func cacheGet(c *cell) operation {
	var caches []*cache.Cache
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
	pause(5 * time.Second)
	c.watch(100*ms, func() {
		for _, n := range caches {
			if u := n.Stats().Unreachable; len(u) > 0 {
				c.fault("alarm", fmt.Sprint(u))
			}
		}
	})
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
