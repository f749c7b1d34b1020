package table_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/internal/testkit/openloop"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/retry"
)

// This file has the code of "Idempotency keys" in docs/tables.md.

func oncePerKey(db *table.DB, user func(*http.Request) string, api http.Handler) (http.Handler, error) {
	keys, err := retry.NewDeduplicator(retry.DeduplicateConfig{Store: db.RetryStore("keys"), Scope: user})
	if err != nil {
		return nil, err
	}
	guard, err := breaker.NewAdaptive(breaker.AdaptiveConfig{
		Min:       20, // twice the usual number of concurrent calls
		Algorithm: breaker.Gradient{MaxLatency: 500 * time.Millisecond},
		WaitFor:   3 * time.Second,
		Waiting:   10_000,
	})
	if err != nil {
		return nil, err
	}
	return breaker.Middleware(guard, keys.Middleware(api)), nil
}

func oneUser(*http.Request) string { return "ann" }

func (g *group) oncePerKey(node int, api http.HandlerFunc) http.Handler {
	h, err := oncePerKey(g.dbs[node], oneUser, api)
	g.must(err)
	return h
}

func postWithKey(ctx context.Context, h http.Handler, key string) (status int) {
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
	r.Header.Set("Idempotency-Key", key)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code
}

func TestRecipeRunsAKeyOnceOnTwoNodes(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		var runs atomic.Int64
		api := func(w http.ResponseWriter, _ *http.Request) {
			runs.Add(1)
			time.Sleep(100 * time.Millisecond)
			w.WriteHeader(http.StatusCreated)
		}
		var clients sync.WaitGroup
		for node := range 2 {
			h := g.oncePerKey(node, api)
			clients.Go(func() { g.want(postWithKey(g.ctx, h, "k"), http.StatusCreated) })
		}
		clients.Wait()
		g.want(runs.Load(), 1)
	})
}

func TestRecipeDoesNotRunAKeyAgainAfterACrash(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		runs := 0
		api := func(http.ResponseWriter, *http.Request) {
			runs++
			g.Crash(g.names[0])
		}
		postWithKey(g.ctx, g.oncePerKey(0, api), "k")
		g.want(postWithKey(g.ctx, g.oncePerKey(1, api), "k"), http.StatusConflict)
		g.want(runs, 1)
	})
}

// An overloadedAPI is a handler that serves 20 calls a second.
type overloadedAPI struct {
	work       openloop.Call
	keys       atomic.Int64
	refusedKey atomic.Int64
}

func newOverloadedAPI() *overloadedAPI {
	return &overloadedAPI{work: openloop.Pool(5, openloop.Work(1, 250*time.Millisecond))}
}

func (a *overloadedAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if a.work(r.Context()) != nil {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// shareAfterOverload offers three times the capacity for 8 s, and then half of it. It returns the share of
// successes among the calls that begin from 4 s after the overload.
func (a *overloadedAPI) shareAfterOverload(h http.Handler) float64 {
	call := openloop.HideDeadline(func(ctx context.Context) error {
		key := a.keys.Add(1)
		status := postWithKey(ctx, h, fmt.Sprint(key))
		if status == http.StatusServiceUnavailable {
			a.refusedKey.Store(key)
		}
		if status != http.StatusOK {
			return errors.New(http.StatusText(status))
		}
		return nil
	})
	results := openloop.Offer(1, 5*time.Second, call,
		openloop.Phase{Rate: 60, Length: 8 * time.Second}, openloop.Phase{Rate: 10, Length: 8 * time.Second})
	return results.Started(12*time.Second, 16*time.Second).Share(openloop.Succeeded)
}

func TestRecipeRecoversFromAnOverloadWithKeys(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		api := newOverloadedAPI()
		h := g.oncePerKey(0, api.ServeHTTP)
		g.want(api.shareAfterOverload(h), 1)
		require.NotZero(g.T(), api.refusedKey.Load())
		require.Equal(g.T(), http.StatusOK, postWithKey(g.ctx, h, fmt.Sprint(api.refusedKey.Load())), "a refusal does not use up a key")
	})
}

// Even with a store that costs nothing, the same overload lasts without the guard of the recipe.
func TestRecipeForKeysNeedsItsGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys, err := retry.NewDeduplicator(retry.DeduplicateConfig{InMemory: true, Scope: oneUser})
		require.NoError(t, err)
		api := newOverloadedAPI()
		require.Zero(t, api.shareAfterOverload(keys.Middleware(api)))
	})
}
