package cache_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/transport/sim"
)

// These tests take the code of the Examples through faults.

// A flakySource is a database or a service behind a circuit breaker.
type flakySource struct {
	guard *breaker.Breaker
	down  atomic.Bool
}

func newFlakySource() *flakySource { return &flakySource{guard: must(breaker.New(breaker.Config{}))} }

func (s *flakySource) call(ctx context.Context) error {
	return breaker.Run(ctx, s.guard, func(context.Context) error {
		if s.down.Load() {
			return errors.New("connection refused")
		}
		return nil
	})
}

// fail takes the source down, and opens its breaker.
func (s *flakySource) fail(ctx context.Context) {
	s.down.Store(true)
	for s.guard.State() != breaker.Open {
		_ = s.call(ctx) // fails
	}
}

func TestChangeOfFormatNeedsTwoRollouts(t *testing.T) {
	type release struct {
		load           func(loadFunc) loadFunc
		invalidate     func(context.Context, *cache.Cache, string) error
		prefix, format string // of what it reads
	}
	old := release{
		func(read loadFunc) loadFunc { return read },
		func(ctx context.Context, c *cache.Cache, id string) error { return c.Invalidate(ctx, id) }, "", "%s",
	}
	first := release{loadBothFormats, invalidateBothFormats, "", "%s"}
	second := release{loadBothFormats, invalidateBothFormats, newFormat, "name=%q"}
	for name, tt := range map[string]struct {
		rollouts []release
		right    bool
	}{
		"two rollouts, and back": {[]release{first, second, first, old}, true},
		"one rollout":            {[]release{second}, false},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, sim.Config{}, func(w *sim.World) {
				t, ctx, db := w.T(), w.T().Context(), new(database)
				members := []string{"a", "b", "c"}
				nodes, runs := map[string]*cache.Cache{}, map[string]release{}
				start := func(node *sim.Transport, r release) {
					nodes[node.Local()] = must(cache.Start(cache.Config{Load: r.load(db.read), Transport: node, Members: members}))
					runs[node.Local()] = r
				}
				for _, name := range members {
					start(w.Join(name), old)
					defer func() { _ = nodes[name].Close() }()
				}
				wrong := 0
				writeAndRead := func(writer, id string) {
					value := w.Elapsed().String()
					require.NoError(t, db.write(ctx, id, []byte(value)))
					require.NoError(t, runs[writer].invalidate(ctx, nodes[writer], id))
					for _, reader := range members {
						item, err := nodes[reader].Get(ctx, runs[reader].prefix+id)
						if err != nil || string(item.Value) != fmt.Sprintf(runs[reader].format, value) {
							wrong++
						}
					}
				}
				for _, r := range tt.rollouts {
					for _, name := range members {
						w.Crash(name)
						_ = nodes[name].Close()
						start(w.Restart(name, nil), r)
						time.Sleep(3 * time.Second)
						for i := range 24 {
							writeAndRead(members[i%3], strconv.Itoa(i/3))
						}
					}
				}
				require.Equal(t, tt.right, wrong == 0, "%d reads were wrong", wrong)
			})
		})
	}
}

func TestCachedTokenIsNeverExpired(t *testing.T) {
	const lifetime = 15 * time.Second
	var issuer *flakySource
	config := tokenConfig(func(ctx context.Context, _ string) ([]byte, time.Duration, error) {
		expiry := must(time.Now().Add(lifetime).MarshalText())
		time.Sleep(loadTime)
		return expiry, lifetime, issuer.call(ctx)
	})
	runCluster(t, config, func(t *testing.T, c *cluster) {
		issuer = newFlakySource()
		read := func(nodes ...*cache.Cache) (failures int) {
			for range 80 { // for longer than a token lives
				c.pass(250 * time.Millisecond)
				for _, node := range nodes {
					item, err := node.Get(t.Context(), c.key)
					if err != nil {
						failures++
						continue
					}
					var expiry time.Time
					require.NoError(t, expiry.UnmarshalText(item.Value))
					require.Greater(t, time.Until(expiry), 9*time.Second)
				}
			}
			return failures
		}
		require.Zero(t, read(c.nodes()...))
		require.Less(t, int(c.a.Stats().Loads), 10, "the tokens are cached")
		c.Crash("a")
		require.Zero(t, read(c.b, c.c), "without the owner")
		issuer.fail(t.Context())
		require.Positive(t, read(c.b, c.c), "behind an open breaker")
		issuer.down.Store(false)
		c.pass(time.Minute)
		require.Zero(t, read(c.b, c.c), "after the outage")
	})
}

func TestOnlyAMissingRowIsNotFound(t *testing.T) {
	var db *flakySource
	var exists atomic.Bool
	load := withNotFound(func(ctx context.Context, _ string) ([]byte, error) {
		if err := db.call(ctx); err != nil {
			return nil, err
		}
		if !exists.Load() {
			return nil, sql.ErrNoRows
		}
		return []byte("Ann"), nil
	})
	runCluster(t, cache.Config{Load: load, TTL: 20 * time.Second, StaleOnError: time.Hour}, func(t *testing.T, c *cluster) {
		db = newFlakySource()
		requireNotFound := func() {
			for _, node := range c.nodes() {
				require.ErrorIs(t, c.getError(node), cache.ErrNotFound)
			}
		}
		requireNotFound()
		exists.Store(true) // the writer crashes before Invalidate
		requireNotFound()
		c.pass(10 * time.Second) // NotFoundTTL
		c.requireEverywhere("Ann")

		exists.Store(false) // the database is restored
		c.pass(20 * time.Second)
		requireNotFound()

		exists.Store(true)
		require.NoError(t, c.b.Invalidate(t.Context(), c.key))
		db.fail(t.Context())
		for _, node := range c.nodes() {
			err := c.getError(node)
			require.Error(t, err)
			require.NotErrorIs(t, err, cache.ErrNotFound)
		}
		db.down.Store(false)
		c.pass(10 * time.Second)
		c.requireEverywhere("Ann")
	})
}

// restartOwner gives the node a another release.
func (c *cluster) restartOwner(config cache.Config) {
	c.Crash("a")
	_ = c.a.Close()
	config.Transport, config.Members = c.Restart("a", nil), []string{"a", "b", "c"}
	node := must(cache.Start(config))
	c.T().Cleanup(func() { _ = node.Close() })
	c.a = node
	c.pass(3 * time.Second)
}

func TestBothFormatsFollowTheDatabaseThroughFaults(t *testing.T) {
	var db database
	var source *flakySource
	load := loadBothFormats(func(ctx context.Context, id string) ([]byte, error) {
		if err := source.call(ctx); err != nil {
			return nil, err
		}
		return db.read(ctx, id)
	})
	runCluster(t, cache.Config{Load: load, TTL: 20 * time.Second}, func(t *testing.T, c *cluster) {
		source = newFlakySource()
		ctx := t.Context()
		requireBoth := func(want string) {
			c.requireEverywhere(want)
			for _, node := range c.nodes() {
				require.Equal(t, fmt.Sprintf("name=%q", want), string(must(node.Get(ctx, newFormat+c.key)).Value))
			}
		}
		check(db.write(ctx, c.key, []byte("Ann")))
		requireBoth("Ann")
		check(db.write(ctx, c.key, []byte("Anna"))) // the writer crashes before it invalidates
		c.pass(20 * time.Second)
		requireBoth("Anna")

		check(db.write(ctx, c.key, []byte("Ann"))) // the database is restored
		require.NoError(t, c.b.InvalidateAll(ctx))
		requireBoth("Ann")

		require.NoError(t, invalidateBothFormats(ctx, c.b, c.key))
		source.fail(ctx)
		for _, key := range []string{c.key, newFormat + c.key} {
			_, err := c.b.Get(ctx, key)
			require.Error(t, err)
			require.NotErrorIs(t, err, cache.ErrNotFound)
		}
		source.down.Store(false)
		c.pass(10 * time.Second)
		requireBoth("Ann")
	})
}

func TestCachedTokenIsReplacedWhenRefusedAndInARollout(t *testing.T) {
	var issued atomic.Int32
	issueFor := func(lifetime time.Duration) cache.Config {
		return tokenConfig(func(context.Context, string) ([]byte, time.Duration, error) {
			return fmt.Append(nil, "token ", issued.Add(1)), lifetime, nil
		})
	}
	runCluster(t, issueFor(time.Hour), func(t *testing.T, c *cluster) {
		c.requireEverywhere("token 1")
		c.pass(time.Minute) // a restored issuer would forget the token, and could not tell the cache
		c.requireEverywhere("token 1")
		require.NoError(t, c.b.Invalidate(t.Context(), c.key))

		c.restartOwner(issueFor(15 * time.Second))
		c.requireEverywhere("token 2")
		c.pass(5 * time.Second)
		c.requireEverywhere("token 3") // the old nodes follow the lifetime of the new one
	})
}

func TestMissingRowIsAnErrorUntilItsOwnerIsUpgraded(t *testing.T) {
	query := func(context.Context, string) ([]byte, error) { return nil, sql.ErrNoRows }
	upgraded := cache.Config{Load: withNotFound(query)}
	runCluster(t, upgraded, func(t *testing.T, c *cluster) {
		c.restartOwner(cache.Config{Load: query})
		err := c.getError(c.b)
		require.Error(t, err)
		require.NotErrorIs(t, err, cache.ErrNotFound)
		c.restartOwner(upgraded)
		require.ErrorIs(t, c.getError(c.b), cache.ErrNotFound)
	})
}
