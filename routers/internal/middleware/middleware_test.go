package middleware_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/routers/internal/middleware"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func serve(m *middleware.Runner, next http.HandlerFunc) (status int) {
	w := httptest.NewRecorder()
	m.Serve(w, httptest.NewRequest("GET", "/", nil), next)
	return w.Code
}

func TestRequestsShareTheMiddlewareButNotTheHandler(t *testing.T) {
	created := 0
	m := middleware.New(func(next http.Handler) http.Handler {
		created++
		return next
	})
	for _, status := range []int{201, 402} {
		require.Equal(t, status, serve(m, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
	}
	require.Equal(t, 1, created)
}

func TestServeWaitsForAHandlerInAnotherGoroutine(t *testing.T) {
	m := middleware.New(func(next http.Handler) http.Handler { return http.TimeoutHandler(next, time.Second, "") })
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		require.Equal(t, 503, serve(m, func(http.ResponseWriter, *http.Request) { time.Sleep(time.Minute) }))
		require.Equal(t, time.Minute, time.Since(start))
	})
}

func TestHandlerDoesNotRunAfterServe(t *testing.T) {
	var callLater func(http.ResponseWriter)
	m := middleware.New(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			callLater = func(w http.ResponseWriter) { next.ServeHTTP(w, r) }
		})
	})
	serve(m, http.NotFound)
	w := httptest.NewRecorder()
	callLater(w)
	require.Equal(t, 503, w.Code)
}

func TestLostContextPanicsWithItsCause(t *testing.T) {
	m := middleware.New(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			next.ServeHTTP(w, r.WithContext(t.Context()))
		})
	})
	require.PanicsWithValue(t, "parley: a wrapped middleware must derive its context from that of the request",
		func() { serve(m, http.NotFound) })
}
