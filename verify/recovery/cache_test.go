package recovery

import (
	"context"
	"time"

	"github.com/parley-go/parley/cache"
)

type cacheCall func(*cache.Cache) call

// onCache runs a cache whose database is on node a.
func onCache(newCall cacheCall) program {
	return func(n *node) call {
		t := n.listen()
		serveEcho(n, t)
		config := cache.Config{
			Transport: t, Members: voters, TTL: time.Second,
			Load: func(ctx context.Context, _ string) ([]byte, error) { return order, callEcho(ctx, t, "a") },
			Save: func(ctx context.Context, _ string, _ []byte) error { return callEcho(ctx, t, "a") },
		}
		return newCall(closeAtStop(n, must(cache.Start(config))))
	}
}

func cacheGet(key keyFunc) cacheCall {
	return func(c *cache.Cache) call {
		return func(ctx context.Context, number int) error { return errorOf(c.Get(ctx, key(number))) }
	}
}

func cacheSet(c *cache.Cache) call {
	return func(ctx context.Context, number int) error { return c.Set(ctx, hotKey(number), order) }
}

func cacheInvalidate(c *cache.Cache) call {
	return func(ctx context.Context, number int) error { return c.Invalidate(ctx, manyKeys(number)) }
}

func cacheInvalidateAll(c *cache.Cache) call { return unnumbered(c.InvalidateAll) }
