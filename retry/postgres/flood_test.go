package postgres

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// The four connections for running handlers can serve 200 requests a second, and 500 arrive. The
// connections for claims could let 400 in.
func TestFloodOfRequestsLosesNoResponse(t *testing.T) {
	withFakeServer(t, func(t *testing.T, server *fakeServer, store *Store) {
		const seconds, perSecond = 10, 500
		server.writes = true
		once, err := retry.NewDeduplicator(retry.DeduplicateConfig{Scope: func(*http.Request) string { return "alice" }, Store: store})
		require.NoError(t, err)
		var served, slowSaves atomic.Int64
		var clients sync.WaitGroup
		for key := range seconds * perSecond {
			clients.Go(func() {
				var handled time.Time
				r := httptest.NewRequest(http.MethodPost, "/", nil)
				r.Header.Set(retry.KeyHeader, strconv.Itoa(key))
				once.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
					handled = time.Now()
					served.Add(1)
				})).ServeHTTP(httptest.NewRecorder(), r)
				if !handled.IsZero() && time.Since(handled) > callTimeout {
					slowSaves.Add(1)
				}
			})
			time.Sleep(time.Second / perSecond)
		}
		clients.Wait()
		t.Log(served.Load(), "requests were served;", slowSaves.Load(), "saves have timed out")
		require.Zero(t, slowSaves.Load())
		require.Greater(t, served.Load(), int64(seconds*190))
	})
}

// Each caller sends its next claim as soon as it has an answer, and must not keep the others out.
func TestBusyCallersTakeTurns(t *testing.T) {
	withFakeServer(t, func(t *testing.T, server *fakeServer, store *Store) {
		server.writes = true
		var callers sync.WaitGroup
		for range 200 {
			callers.Go(func() {
				for range 10 {
					ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
					_, err := store.Claim(ctx, "key", []byte("claim"), time.Hour)
					cancel()
					assert.NoError(t, err)
				}
			})
		}
		callers.Wait()
		require.Zero(t, store.backlog.calls)
	})
}

// startWaiting lets requests wait for a key whose value never changes, until the returned function is called.
func startWaiting(t *testing.T, store *Store, requests int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	for range requests {
		waiting.Go(func() { assert.ErrorIs(t, store.Wait(ctx, "key", nil), context.Canceled) })
	}
	time.Sleep(time.Second)
	return func() {
		cancel()
		waiting.Wait()
		require.Zero(t, store.backlog.calls)
	}
}

// The four connections can answer 400 statements a second. The waiting requests alone would send 2,000.
func TestWaitingRequestsLeaveRoomForNewKeys(t *testing.T) {
	withFakeServer(t, func(t *testing.T, server *fakeServer, store *Store) {
		const seconds, perSecond = 5, 100
		server.writes = true
		defer startWaiting(t, store, 400)()
		var failed atomic.Int64
		var clients sync.WaitGroup
		for range seconds * perSecond {
			clients.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
				defer cancel()
				if _, err := store.Claim(ctx, "new", []byte("claim"), time.Hour); err != nil {
					failed.Add(1)
				}
			})
			time.Sleep(time.Second / perSecond)
		}
		clients.Wait()
		require.Zero(t, failed.Load())
	})
}

// A Deduplicator takes an error before the deadline for an outage of the Store.
func TestWaitKeepsItsTurnUntilItsDeadline(t *testing.T) {
	withFakeServer(t, func(t *testing.T, _ *fakeServer, store *Store) {
		defer startWaiting(t, store, 200)()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, store.Wait(ctx, "key", nil), context.DeadlineExceeded)
		require.Error(t, ctx.Err())

		began := time.Now()
		require.NoError(t, store.Wait(t.Context(), "key", []byte("another value")))
		require.Less(t, time.Since(began), time.Second)
	})
}
