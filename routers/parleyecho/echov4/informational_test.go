package echov4_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/routers/parleyecho/echov4"
)

// A statusFilter passes on the statuses that its function accepts.
type statusFilter struct {
	http.ResponseWriter
	accepts func(status int) bool
}

func (w statusFilter) WriteHeader(status int) {
	if w.accepts(status) {
		w.ResponseWriter.WriteHeader(status)
	}
}

func filterStatuses(accepts func(status int) bool) echo.MiddlewareFunc {
	return echov4.Wrap(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(statusFilter{w, accepts}, r) })
	})
}

func appendTo(statuses *[]int) func(int) bool {
	return func(status int) bool {
		*statuses = append(*statuses, status)
		return true
	}
}

// sentStatuses returns all statuses that a router writes to the server for one request.
func sentStatuses(router http.Handler) (statuses []int) {
	router.ServeHTTP(statusFilter{httptest.NewRecorder(), appendTo(&statuses)}, httptest.NewRequest("POST", "/pay", nil))
	return statuses
}

// writeRaw returns a handler that writes to the raw writer, as a reverse proxy does.
func writeRaw(statuses ...int) echo.HandlerFunc {
	return func(c echo.Context) error {
		for _, status := range statuses {
			c.Response().Writer.WriteHeader(status)
		}
		return nil
	}
}

func TestInformationalStatusIsNotFinal(t *testing.T) {
	hintsAndError := func(c echo.Context) error {
		c.Response().Writer.WriteHeader(103)
		return echo.NewHTTPError(402)
	}
	for name, test := range map[string]struct {
		handler echo.HandlerFunc
		want    []int
	}{
		"continue":            {writeRaw(100, 507), []int{100, 507}},
		"several":             {writeRaw(102, 103, 103, 201), []int{102, 103, 103, 201}},
		"nothing follows":     {writeRaw(103), []int{103, 200}},
		"an error follows":    {hintsAndError, []int{103, 402}},
		"switching protocols": {writeRaw(101), []int{101}},
	} {
		t.Run(name, func(t *testing.T) {
			var hooked, first, second []int
			outer := func(next echo.HandlerFunc) echo.HandlerFunc {
				return func(c echo.Context) error {
					response := c.Response()
					response.Before(func() { hooked = append(hooked, response.Status) })
					return next(c)
				}
			}
			router := route(test.handler, outer, filterStatuses(appendTo(&first)), filterStatuses(appendTo(&second)))
			require.Equal(t, test.want, sentStatuses(router))
			require.Equal(t, test.want, first)
			require.Equal(t, test.want, second)
			require.Equal(t, test.want[len(test.want)-1:], hooked, "an outer hook runs only for the final status")
		})
	}
}

func TestWrappedMiddlewareCanDropAnInformationalStatus(t *testing.T) {
	router := route(writeRaw(103, 507), filterStatuses(func(status int) bool { return status >= 200 }))
	require.Equal(t, []int{507}, sentStatuses(router))
}

func TestInformationalStatusAfterATimeoutIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		router := route(func(c echo.Context) error {
			time.Sleep(time.Minute)
			return writeRaw(103, 201)(c)
		}, echov4.Wrap(timeout))
		require.Equal(t, []int{503}, sentStatuses(router))
	})
}

func TestOuterHookRunsIfTheMiddlewareSendsAnInformationalStatus(t *testing.T) {
	runs := 0
	outer := func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) error {
			c.Response().Before(func() { runs++ })
			return next(c)
		}
	}
	sentStatuses(route(writeRaw(200), outer, echov4.Wrap(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(103)
			next.ServeHTTP(w, r)
		})
	})))
	require.Equal(t, 1, runs)
}
