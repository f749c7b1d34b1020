//go:build unix

package databases

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/retry/postgres"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

func TestRepeatedRequestsTakeEffectOnce(t *testing.T) {
	runOnOneServer(t, map[string]func(*testing.T, fixture){
		"double clicks":  testDoubleClicks,
		"unknown result": testUnknownResult,
		"bad requests":   testBadRequests,
		"with a Store":   testStore,
		"lost commit":    testLostCommitBehindAStore,
		"late commit":    testLateCommitAfterAConflict,
	})
}

func testDoubleClicks(t *testing.T, f fixture) {
	for key := range 20 {
		var wg sync.WaitGroup
		for click := range 8 {
			wg.Go(func() {
				_, err := f.pay(t.Context(), accounts[click%2], fmt.Sprint(key), 1)
				assert.NoError(t, err)
			})
		}
		wg.Wait()
	}
	require.Equal(t, 40, f.debited(t))
	require.Equal(t, 40, pgtest.Value[int](t, f.url, `SELECT count(*) FROM outbox`))
}

func testUnknownResult(t *testing.T, f fixture) {
	f.proxy.LoseAnswer("COMMIT")
	_, err := f.pay(t.Context(), "alice", "lost", 1)
	require.Error(t, err)
	_, err = f.pay(f.endingBeforeAnswer(t, "COMMIT"), "alice", "cancelled", 1)
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, 2, f.debited(t))

	for _, key := range []string{"lost", "cancelled"} {
		_, err := f.pay(t.Context(), "alice", key, 1)
		require.NoError(t, err)
	}
	require.Equal(t, 2, f.debited(t))
}

func testBadRequests(t *testing.T, f fixture) {
	_, err := f.pay(t.Context(), "alice", "used", 1)
	require.NoError(t, err)
	for name, r := range map[string]struct {
		account, key string
		amount       int64
		want         error
	}{
		"other amount":    {"alice", "used", 2, errKeyReused},
		"no key":          {"alice", "", 1, errRefused},
		"negative amount": {"alice", "new", -1, errRefused},
		"overdraft":       {"alice", "new", 1000, errRefused},
		"no account":      {"nobody", "new", 1, errNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := f.pay(t.Context(), r.account, r.key, r.amount)
			require.ErrorIs(t, err, r.want)
		})
	}
	require.Equal(t, 1, f.debited(t))
	require.Equal(t, 1, pgtest.Value[int](t, f.url, `SELECT count(*) FROM payments`))
}

func userID(*http.Request) string { return "alice" }

// startReplica serves handleFee behind a Deduplicator whose Store is at url.
func (f fixture) startReplica(t *testing.T, url string) http.Handler {
	replica, store, err := deduplicate(url, http.HandlerFunc(f.handleFee))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return replica
}

func postFee(ctx context.Context, replica http.Handler, key string) (status int) {
	request := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
	request.Header.Set(retry.KeyHeader, key)
	response := httptest.NewRecorder()
	replica.ServeHTTP(response, request)
	return response.Code
}

func testStore(t *testing.T, f fixture) {
	pgtest.Exec(t, f.url, postgres.Schema)
	proxy := f.server.StartProxy(t, f.url)
	proxy.LoseAnswer("UPDATE 1")
	for range 2 {
		require.Equal(t, http.StatusCreated, postFee(t.Context(), f.startReplica(t, proxy.URL), "key"))
	}
	require.Equal(t, 1, f.debited(t))
}

func testLostCommitBehindAStore(t *testing.T, f fixture) {
	pgtest.Exec(t, f.url, postgres.Schema)
	replica := f.startReplica(t, f.url)
	f.proxy.LoseAnswer("COMMIT")
	require.Equal(t, http.StatusServiceUnavailable, postFee(t.Context(), replica, "key"))
	require.Equal(t, http.StatusConflict, postFee(t.Context(), replica, "key"))
	require.Equal(t, 1, f.debited(t))
}

// An expiring context ends as if its deadline had passed.
type expiring struct{ context.Context }

func (c expiring) Err() error {
	if c.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

// After a deadline, the error of retry.Run also matches the conflict of the attempt before.
func testLateCommitAfterAConflict(t *testing.T, f fixture) {
	pgtest.Exec(t, f.url, `
		CREATE SEQUENCE updates;
		CREATE FUNCTION deadlock_once() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN IF nextval(''updates'') = 1 THEN RAISE deadlock_detected; END IF; RETURN NEW; END';
		CREATE TRIGGER deadlock_once BEFORE UPDATE ON accounts FOR EACH ROW EXECUTE FUNCTION deadlock_once()`)
	response := httptest.NewRecorder()
	f.handleFee(response, httptest.NewRequestWithContext(expiring{f.endingBeforeAnswer(t, "COMMIT")}, http.MethodPost, "/", nil))
	require.Equal(t, 1, f.debited(t))
	require.Equal(t, http.StatusServiceUnavailable, response.Code)
	require.Empty(t, response.Header().Get("Retry-After"), response.Body)
}

var stall = flag.Duration("stall", 600*time.Millisecond, "how long the database stalls; each request has a third of that")

// A lock stalls the handlers, and then the whole server freezes with the Store. So no request has
// begun to commit, and all have claimed their keys.
func TestStallUsesUpNoKey(t *testing.T) {
	t.Parallel()
	const fees = 20
	f := newFixture(t, pgtest.Start(t))
	pgtest.Exec(t, f.url, postgres.Schema)
	replica := f.startReplica(t, f.url)
	lock, err := connect(t, f.url).Begin(t.Context())
	require.NoError(t, err)
	defer lock.Rollback(t.Context())
	_, err = lock.Exec(t.Context(), `LOCK accounts`)
	require.NoError(t, err)

	var clients sync.WaitGroup
	for key := range fees {
		clients.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), *stall/3)
			defer cancel()
			assert.Equal(t, http.StatusServiceUnavailable, postFee(ctx, replica, fmt.Sprint(key)))
		})
	}
	time.Sleep(*stall / 10)
	f.server.Freeze(t)
	time.Sleep(*stall)
	f.server.Thaw()
	clients.Wait()
	require.NoError(t, lock.Rollback(t.Context()))
	pgtest.Await(t, f.url, `SELECT count(*) = 0 FROM parley_idempotency WHERE expires > now()`)

	f.database = connect(t, f.url) // with a breaker that is closed
	replica = f.startReplica(t, f.url)
	for key := range 2 * fees {
		require.Equal(t, http.StatusCreated, postFee(t.Context(), replica, fmt.Sprint(key%fees)))
	}
	require.Equal(t, fees, f.debited(t))
}

func TestStallDebitsOnceWithAUniqueKey(t *testing.T) {
	t.Parallel()
	const payments = 20
	f := newFixture(t, pgtest.Start(t))
	_, err := f.pay(t.Context(), "alice", "0", 1)
	require.NoError(t, err)
	var clients sync.WaitGroup
	for key := range payments {
		clients.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), *stall/3)
			defer cancel()
			_, _ = f.pay(ctx, "alice", fmt.Sprint(key), 1) // the stall meets each one at another step
		})
	}
	f.server.Freeze(t)
	time.Sleep(*stall)
	f.server.Thaw()
	clients.Wait()

	db := connect(t, f.url) // with a breaker that is closed
	for key := range payments {
		_, err := db.pay(t.Context(), "alice", fmt.Sprint(key), 1)
		require.NoError(t, err)
	}
	require.Equal(t, payments, f.debited(t))
}
