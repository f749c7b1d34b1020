package keys

import (
	"context"
	"testing"
	"time"

	"github.com/parley-go/parley/cache"
)

const cacheTTL = 100 * time.Second

// withCaches runs a program on the owner of a key and on another node, and then reads both users there.
func withCaches(program func(r *run, users *cache.Cache)) func(*run) {
	return func(r *run) {
		config := cache.Config{
			Members: abc[:2],
			TTL:     cacheTTL,
			Load: func(_ context.Context, key string) ([]byte, error) {
				time.Sleep(100 * time.Millisecond)
				return []byte("of " + key), nil
			},
			Save: func(context.Context, string, []byte) error { return nil },
		}
		var caches []*cache.Cache
		for _, name := range config.Members {
			config.Transport = r.Join(name)
			caches = append(caches, closing(r, must(cache.Start(config))))
		}
		time.Sleep(5 * time.Second)
		for _, users := range caches {
			check(users.Invalidate(r.ctx, "user1", "user2"))
			program(r, users)
			r.reuse()
			time.Sleep(time.Second)
			for _, key := range []string{"user1", "user2"} {
				item, err := users.Get(r.within(time.Minute), key)
				r.Note(string(item.Value), err)
			}
		}
	}
}

func TestCache(t *testing.T) {
	programs{
		"Get,miss and hit": withCaches(func(r *run, c *cache.Cache) {
			for range 3 {
				r.Note(string(must(c.Get(r.ctx, r.Text("user1"))).Value))
			}
		}),
		"Get,reload": withCaches(func(r *run, c *cache.Cache) {
			must(c.Get(r.ctx, "user1"))
			time.Sleep(cacheTTL*9/10 - 200*time.Millisecond) // the value has not expired, so Get does not wait
			must(c.Get(r.ctx, r.Text("user1")))
		}),
		"Get,timeout":        withCaches(func(r *run, c *cache.Cache) { r.timedOut(errorOf(c.Get(r.tooShort(), r.Text("user1")))) }),
		"Invalidate,timeout": withCaches(func(r *run, c *cache.Cache) { r.timedOut(c.Invalidate(r.tooShort(), r.Text("user1"))) }),
		"Set,timeout":        withCaches(func(r *run, c *cache.Cache) { r.timedOut(c.Set(r.tooShort(), r.Text("user1"), r.Bytes("of user1"))) }),
	}.check(t)
}
