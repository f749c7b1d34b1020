package echov4_test

import (
	"context"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/labstack/echo/v4"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/routers/parleyecho/echov4"
)

// A pooledContext goes through the steps of middleware.Timeout and of echo's pool without their
// data races. verify/routers has the real timeout.
type pooledContext struct {
	echo.Context
	endFirst      context.CancelFunc
	first, second *httptest.ResponseRecorder
}

func newPooledContext(t *testing.T) *pooledContext {
	ctx, cancel := context.WithCancel(t.Context())
	c := &pooledContext{endFirst: cancel, first: httptest.NewRecorder(), second: httptest.NewRecorder()}
	c.Context = echo.New().NewContext(httptest.NewRequestWithContext(ctx, "POST", "/first", nil), c.first)
	return c
}

func (c *pooledContext) reuse() {
	c.endFirst()
	c.Reset(httptest.NewRequest("POST", "/second", nil), c.second)
}

func (c *pooledContext) requireServesTheSecond(t *testing.T) {
	require.Equal(t, "/second", c.Request().URL.Path)
	require.Equal(t, 200, c.Response().Status)
	require.Zero(t, c.Response().Size)
	require.NoError(t, c.String(201, "paid"))
	require.Equal(t, 201, c.second.Code)
	require.Equal(t, "paid", c.second.Body.String())
}

// failAfter returns a handler that calls f, and then returns the error for status 402.
func failAfter(f func()) echo.HandlerFunc {
	return func(echo.Context) error {
		f()
		return echo.ErrPaymentRequired
	}
}

func passOn(next http.Handler) http.Handler { return next }

func reject(http.Handler) http.Handler { return http.NotFoundHandler() }

func captureLog(t *testing.T) *strings.Builder {
	before := log.Writer()
	t.Cleanup(func() { log.SetOutput(before) })
	logged := new(strings.Builder)
	log.SetOutput(logged)
	return logged
}

func TestLateHandlerLeavesAReusedContextAlone(t *testing.T) {
	logged := captureLog(t)
	wrap := echov4.Wrap(passOn)
	for range 3 {
		c := newPooledContext(t)
		require.Equal(t, echo.ErrPaymentRequired, wrap(wrap(failAfter(c.reuse)))(c))
		c.requireServesTheSecond(t)
	}
	require.Equal(t, 1, strings.Count(logged.String(), "ERROR"))
	require.Contains(t, logged.String(), "ContextTimeout")
}

func TestLateMiddlewareLeavesAReusedContextAlone(t *testing.T) {
	captureLog(t)
	for name, row := range map[string]struct {
		then   func(http.Handler) http.Handler
		status int
	}{
		"passes on": {passOn, 503},
		"rejects":   {reject, 404},
	} {
		t.Run(name, func(t *testing.T) {
			c := newPooledContext(t)
			wrap := echov4.Wrap(func(next http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					c.reuse()
					row.then(next).ServeHTTP(w, r)
				})
			})
			require.NoError(t, wrap(failAfter(t.Fail))(c))
			require.Equal(t, row.status, c.first.Code)
			c.requireServesTheSecond(t)
		})
	}
}

func TestErrorOfAnEndedRequestIsLeftToEchoAfterAReuse(t *testing.T) {
	captureLog(t)
	wrap := echov4.Wrap(passOn)
	reused := newPooledContext(t)
	require.Error(t, wrap(failAfter(reused.reuse))(reused))

	ended := newPooledContext(t)
	require.Error(t, wrap(failAfter(ended.endFirst))(ended))
	require.False(t, ended.Response().Committed)

	timely := newPooledContext(t)
	require.Error(t, wrap(failAfter(func() {}))(timely))
	require.Equal(t, 402, timely.first.Code)
}

func TestOtherChangesOfAContextAreNoReuse(t *testing.T) {
	for name, change := range map[string]func(*pooledContext){
		"client gone": func(c *pooledContext) { c.endFirst() },
		"Reset":       func(c *pooledContext) { c.Reset(c.Request(), c.Response().Writer) },
		"client gone and request replaced": func(c *pooledContext) {
			c.endFirst()
			c.SetRequest(c.Request().Clone(context.Background()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			logged := captureLog(t)
			wrap := echov4.Wrap(passOn)
			c := newPooledContext(t)
			request := c.Request()
			require.Error(t, wrap(wrap(failAfter(func() { change(c) })))(c))
			require.Equal(t, 402, c.first.Code)
			require.Same(t, request, c.Request())
			require.Empty(t, logged.String())
		})
	}
}

func TestHooksSeeTheResponseOfTheMiddleware(t *testing.T) {
	pass := echov4.Wrap(passOn)
	rejecting := echov4.Wrap(reject)(nil)
	for name, handler := range map[string]echo.HandlerFunc{"one Wrap": rejecting, "two Wraps": pass(rejecting)} {
		t.Run(name, func(t *testing.T) {
			c := newPooledContext(t)
			var status, size int
			c.Response().Before(func() { status = c.Response().Status })
			c.Response().After(func() { size = int(c.Response().Size) })
			require.NoError(t, handler(c))
			require.Equal(t, 404, status)
			require.Equal(t, c.first.Body.Len(), size)
		})
	}
}

func TestHookChangesTheStatusOfTheMiddleware(t *testing.T) {
	for name, change := range map[string]func(echo.Context, *echo.Response){
		"through the context":     func(c echo.Context, _ *echo.Response) { c.Response().Status = 410 },
		"through a kept Response": func(_ echo.Context, kept *echo.Response) { kept.Status = 410 },
	} {
		t.Run(name, func(t *testing.T) {
			c := newPooledContext(t)
			kept := c.Response()
			var inHook, inMiddleware echo.Response
			kept.Before(func() { change(c, kept) })
			kept.After(func() { inHook = *c.Response() })
			wrap := echov4.Wrap(func(http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					http.NotFound(w, r)
					inMiddleware = *w.(*echo.Response)
				})
			})
			require.NoError(t, wrap(nil)(c))
			require.Equal(t, 410, c.first.Code)
			for _, seen := range []echo.Response{inHook, inMiddleware, *kept} {
				require.Equal(t, 410, seen.Status)
				require.True(t, seen.Committed)
			}
		})
	}
}

func TestReuseDuringAHookKeepsTheResponsesApart(t *testing.T) {
	captureLog(t)
	c := newPooledContext(t)
	c.Response().Before(c.reuse)
	require.NoError(t, echov4.Wrap(reject)(nil)(c))
	require.Equal(t, 404, c.first.Code)
	c.requireServesTheSecond(t)
}

func TestHooksThatTheMiddlewareAddsToTheContextRunOnce(t *testing.T) {
	c := newPooledContext(t)
	var hooks []string
	wrap := echov4.Wrap(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			c.Response().Before(func() { hooks = append(hooks, "before") })
			c.Response().After(func() { hooks = append(hooks, "after") })
			next.ServeHTTP(w, r)
		})
	})
	require.NoError(t, wrap(func(c echo.Context) error { return c.String(201, "paid") })(c))
	require.Equal(t, []string{"before", "after"}, hooks)
	require.Equal(t, 201, c.first.Code)
	require.Equal(t, "paid", c.first.Body.String())
}
