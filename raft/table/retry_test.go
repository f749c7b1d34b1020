package table_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/retry/retrytest"
	"github.com/parley-go/parley/transport/mem"
)

func TestRetryStore(t *testing.T) {
	network, names := mem.NewNetwork(), []string{"a", "b", "c"}
	var stores rotating
	for _, name := range names {
		transport, err := network.Join(name)
		require.NoError(t, err)
		db := table.New(table.Config{})
		node, err := raft.Start(raft.Config{Transport: transport, Storage: raft.NewMemoryStorage(), StateMachine: db.StateMachine(), Voters: names, Logger: quiet})
		require.NoError(t, err)
		t.Cleanup(func() { _, _ = node.Close(), transport.Close() })
		stores.all = append(stores.all, db.RetryStore("keys"))
	}
	retrytest.TestStore(t, &stores)
}

// rotating sends each call to the next node.
type rotating struct {
	all []retry.Store
	n   atomic.Int64
}

func (r *rotating) next() retry.Store { return r.all[r.n.Add(1)%3] }

func (r *rotating) Claim(ctx context.Context, key string, claim []byte, lease time.Duration) ([]byte, error) {
	return r.next().Claim(ctx, key, claim, lease)
}

func (r *rotating) Replace(ctx context.Context, key string, old, value []byte, ttl time.Duration) (bool, error) {
	return r.next().Replace(ctx, key, old, value, ttl)
}

func (r *rotating) Wait(ctx context.Context, key string, old []byte) error {
	return r.next().Wait(ctx, key, old)
}

func TestDeduplicatorOnThreeNodes(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		var requests sync.WaitGroup
		for _, name := range c.names {
			d, err := retry.NewDeduplicator(retry.DeduplicateConfig{Store: c.dbs[name].RetryStore("keys"), Scope: func(*http.Request) string { return "all" }})
			require.NoError(c.t, err)
			h := d.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				n, _ := c.ints(name).Update(r.Context(), "n", increment)
				fmt.Fprint(w, n)
			}))
			requests.Go(func() {
				r, w := httptest.NewRequest("POST", "/", nil), httptest.NewRecorder()
				r.Header.Set("Idempotency-Key", "k")
				h.ServeHTTP(w, r)
				require.Equal(c.t, "1", w.Body.String())
			})
		}
		requests.Wait()
	})
}

// serve returns a function that sends a request to a handler with a response of 4 KiB.
func (g *group) serve(handle func()) func(key int) int {
	d, err := retry.NewDeduplicator(retry.DeduplicateConfig{Store: g.dbs[0].RetryStore("ints"), Scope: func(*http.Request) string { return "all" }})
	g.must(err)
	h := d.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		handle()
		_, _ = w.Write(make([]byte, 4<<10))
	}))
	return func(key int) int {
		r, w := httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder()
		r.Header.Set("Idempotency-Key", fmt.Sprint(key))
		h.ServeHTTP(w, r)
		return w.Code
	}
}

func TestIdempotencyKeysDoNotStopOtherWrites(t *testing.T) {
	withGroup(t, table.Config{MaxBytes: 100 << 10}, func(g *group) {
		send, lost, refused := g.serve(func() {}), 0, 0
		for key := range 60 {
			if first := send(key); first != http.StatusOK {
				refused++
			} else if send(key) != first {
				lost++
			}
		}
		err := table.Of[[]byte](g.dbs[1], "rows").Put(g.ctx, "k", make([]byte, 1000))
		if err != nil || lost > 0 || refused == 0 {
			g.T().Errorf("a Put returns %v; %d responses are lost, and %d requests refused", err, lost, refused)
		}
	})
}

func TestResponseIsKeptIfItsHandlerFillsTheDB(t *testing.T) {
	withGroup(t, table.Config{MaxBytes: 100 << 10}, func(g *group) {
		send := g.serve(func() { g.must(put(g, make([]byte, 98<<10))) })
		if first, second := send(1), send(1); first != http.StatusOK || second != first {
			g.T().Errorf("the statuses are %d and %d", first, second)
		}
	})
}

func TestLargeResponses(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		t, store := g.T(), g.dbs[0].RetryStore("keys")
		config := retry.DeduplicateConfig{Store: store, MaxResponse: 1<<20 + 1, Scope: func(*http.Request) string { return "all" }}
		_, err := retry.NewDeduplicator(config)
		require.ErrorIs(t, err, retry.ErrInvalid)
		require.ErrorContains(t, err, "at most 1048576")

		for name, test := range map[string]struct {
			store             retry.Store
			limit             int64
			header, body      int
			repeated, nErrors int
		}{
			"the largest body":   {store, 1 << 20, 0, 1<<20 - 200, http.StatusOK, 0},
			"the largest header": {store, 1 << 20, 1<<20 - 200, 0, http.StatusOK, 0},
			"above the limit":    {store, 1 << 20, 0, 3 << 20, http.StatusConflict, 0},
			"behind a wrapper":   {struct{ retry.Store }{store}, 4 << 20, 0, 3 << 20, http.StatusConflict, 1},
		} {
			config.Store, config.MaxResponse = test.store, test.limit
			d, err := retry.NewDeduplicator(config)
			require.NoError(t, err)
			send := func() *httptest.ResponseRecorder {
				r, w := httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder()
				r.Header.Set("Idempotency-Key", `"`+name+`"`)
				d.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Large", strings.Repeat("x", test.header))
					_, _ = w.Write(make([]byte, test.body))
				})).ServeHTTP(w, r)
				return w
			}
			began := time.Now()
			require.Equal(t, test.body, send().Body.Len(), name)
			require.Less(t, time.Since(began), 100*time.Millisecond, name)
			require.EqualValues(t, test.nErrors, d.Stats().StoreErrors, name)
			require.Equal(t, test.repeated, send().Code, name)
		}
	})
}

func TestStoreAndATableCanHaveOneName(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.serve(func() {})(1)
		if rows, err := collect(g.ints(0).Scan(g.ctx, "", "")); err != nil || len(rows) > 0 {
			g.T().Errorf("got %v, %v; want no rows", rows, err)
		}
	})
}

// docs/tables.md computes the room for keys from this size.
func TestKeyWithASmallResponseTakesAbout450Bytes(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		d, err := retry.NewDeduplicator(retry.DeduplicateConfig{Store: g.dbs[0].RetryStore("keys"), Scope: func(*http.Request) string { return "all" }})
		g.must(err)
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Header.Set("Idempotency-Key", "k")
		d.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 100)) })).ServeHTTP(httptest.NewRecorder(), r)
		require.InDelta(g.T(), 450, g.dbs[0].Stats().RetryBytes, 60)
	})
}
