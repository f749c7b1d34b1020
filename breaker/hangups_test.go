package breaker_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// workFor reports whether d has passed before the end of ctx.
func workFor(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// sendRequests returns how many requests were answered with status 200 before their clients hung up.
func sendRequests(h http.Handler, perSecond, seconds int, timeout time.Duration) int {
	var requests sync.WaitGroup
	var answered atomic.Int64
	for range perSecond * seconds {
		requests.Go(func() {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			defer time.AfterFunc(timeout, cancel).Stop()
			w := httptest.NewRecorder()
			h.ServeHTTP(w, new(http.Request).WithContext(ctx))
			if w.Code == http.StatusOK && ctx.Err() == nil {
				answered.Add(1)
			}
		})
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	requests.Wait()
	return int(answered.Load())
}

func TestAdaptiveShedsWhileClientsHangUp(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusInternalServerError} {
		synctest.Test(t, func(t *testing.T) {
			workers := make(chan struct{}, 12) // 60 requests a second
			h := breaker.Middleware(newAdaptive(t, breaker.AdaptiveConfig{Initial: 100}), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				workers <- struct{}{}
				defer func() { <-workers }()
				if !workFor(r.Context(), 200*time.Millisecond) {
					w.WriteHeader(status)
					w.Write(make([]byte, 5000))
				}
			}))
			sendRequests(h, 30, 5, 600*time.Millisecond)
			require.Greater(t, sendRequests(h, 157, 40, 600*time.Millisecond), 40*60*7/10, "status %d", status)
		})
	}
}

func TestHandlerThatReturnsAtItsDeadlineHasMissedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBulkhead(t, breaker.BulkheadConfig{Concurrent: 2})
		h := breaker.Middleware(b, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { workFor(r.Context(), 100*time.Millisecond) }))
		sendRequests(http.TimeoutHandler(h, time.Second, ""), 47, 6, time.Hour)
		require.Positive(t, b.Stats().Shed)
	})
}

func TestSlowerServiceKeepsItsLimitWhileMostClientsHangUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{Initial: 200})
		taking := func(d time.Duration) http.Handler {
			return breaker.Middleware(a, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { workFor(r.Context(), d) }))
		}
		sendRequests(taking(300*time.Millisecond), 40, 3, time.Second)
		go sendRequests(taking(1100*time.Millisecond), 30, 19, time.Second)
		require.Equal(t, 200, sendRequests(taking(1100*time.Millisecond), 10, 20, time.Minute))
		require.Equal(t, 200, a.Stats().Limit)
	})
}

func TestLongPollsDoNotLowerTheLimit(t *testing.T) {
	for _, length := range []time.Duration{220 * time.Millisecond, 400 * time.Millisecond, 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdaptive(t, breaker.AdaptiveConfig{Initial: int(70 * length.Seconds()), Algorithm: breaker.Gradient{Tolerance: 10}})
			calls := breaker.Middleware(a, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(200 * time.Millisecond) }))
			polls := breaker.Middleware(a, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				<-r.Context().Done()
				w.WriteHeader(http.StatusInternalServerError)
			}))
			go sendRequests(calls, 10, 15, time.Second)
			time.Sleep(5 * time.Second)
			sendRequests(polls, 40, 20, length)
			require.Zero(t, a.Stats().Waited, length)
		})
	}
}
