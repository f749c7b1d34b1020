package breaker_test

import (
	"bufio"
	"context"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// captureLog returns what the default logger writes during the test.
func captureLog(t *testing.T) *strings.Builder {
	var text strings.Builder
	original := log.Writer()
	log.SetOutput(&text)
	t.Cleanup(func() { log.SetOutput(original) })
	return &text
}

type hijackableRecorder struct{ *httptest.ResponseRecorder }

func (hijackableRecorder) Hijack() (net.Conn, *bufio.ReadWriter, error) { return nil, nil, nil }

func beginEventStream(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream; charset=utf-8")
	w.(http.Flusher).Flush()
}

func TestMiddlewareWarnsOnceOfStreamsInAnAdaptive(t *testing.T) {
	adaptive := func() *breaker.Adaptive { return newAdaptive(t, breaker.AdaptiveConfig{}) }
	hijack := func(w http.ResponseWriter, _ *http.Request) { _, _, _ = w.(http.Hijacker).Hijack() }
	flush := func(w http.ResponseWriter, _ *http.Request) { w.(http.Flusher).Flush() }
	download := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 5000)) }
	for name, test := range map[string]struct {
		guard    breaker.Guard
		upgrade  string
		handler  http.HandlerFunc
		warnings int
	}{
		"event stream":         {adaptive(), "", beginEventStream, 1},
		"WebSocket":            {adaptive(), "WebSocket", hijack, 1},
		"named caller":         {adaptive().For("ann"), "", beginEventStream, 1},
		"download":             {adaptive(), "", download, 0},
		"flushed answer":       {adaptive(), "", flush, 0},
		"ignored offer of h2c": {adaptive(), "h2c", flush, 0},
		"refused WebSocket":    {adaptive(), "websocket", download, 0},
		"Bulkhead":             {newBulkhead(t, breaker.BulkheadConfig{}), "", beginEventStream, 0},
		"Breaker":              {newBreaker(t, breaker.Config{}), "", beginEventStream, 0},
	} {
		t.Run(name, func(t *testing.T) {
			logged := captureLog(t)
			for range 3 { // some routers call Middleware for each request
				w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/live", nil)
				r.Header.Set("Upgrade", test.upgrade)
				breaker.Middleware(test.guard, test.handler).ServeHTTP(hijackableRecorder{w}, r)
				require.Equal(t, http.StatusOK, w.Code)
			}
			require.Equal(t, test.warnings, strings.Count(logged.String(), "a Bulkhead of their own path=/live"), logged)
		})
	}
}

func TestMiddlewareWarnsOfAStreamThatHasWaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logged := captureLog(t)
		a := newAdaptive(t, breaker.AdaptiveConfig{Algorithm: breaker.Gradient{MaxLatency: time.Second}, Initial: 1, WaitFor: 3 * time.Second})
		running := acquire(t, a)
		time.AfterFunc(2900*time.Millisecond, func() { running.Report(breaker.Success) })
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		handler := breaker.Middleware(a, http.HandlerFunc(beginEventStream))
		handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		require.Contains(t, logged.String(), "WARN breaker: a WebSocket or event stream runs in an Adaptive")
	})
}
