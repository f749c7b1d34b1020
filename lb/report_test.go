package lb_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
)

// A healthResponse is the response as a client decodes it.
type healthResponse struct {
	Status, Version, ReleaseID, ServiceID, Description, Output string
	Checks                                                     map[string][]struct {
		ComponentType, ObservedUnit, Status, Output string
		ObservedValue                               float64
		Time                                        time.Time
	}
}

func get(t testing.TB, h http.Handler) (code int, resp healthResponse) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/health", nil).WithContext(t.Context()))
	require.Equal(t, "application/health+json", w.Header().Get("Content-Type"))
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &resp))
	return w.Code, resp
}

func newReport(t testing.TB, c lb.ReportConfig, ds ...lb.Dependency) *lb.Report {
	t.Helper()
	r, err := lb.NewReport(c, ds...)
	require.NoError(t, err)
	return r
}

func succeed(context.Context) error   { return nil }
func failCheck(context.Context) error { return errService }

func TestReportStatus(t *testing.T) {
	for _, tt := range []struct {
		name                string
		dependencies        []lb.Dependency
		readiness, liveness string
	}{
		{"no dependencies", nil, "pass", "pass"},
		{"healthy", []lb.Dependency{{Name: "db", Check: succeed, Liveness: true}}, "pass", "pass"},
		{"a failed service does not require a restart", []lb.Dependency{{Name: "db", Check: failCheck}}, "fail", "pass"},
		{"a failed part of the process does", []lb.Dependency{{Name: "db", Check: succeed}, {Name: "loop", Check: failCheck, Liveness: true}}, "fail", "fail"},
		{"a failed optional dependency is a warning", []lb.Dependency{{Name: "db", Check: succeed}, {Name: "cache", Check: failCheck, Optional: true}}, "warn", "pass"},
		{"a failure is worse than a warning", []lb.Dependency{{Name: "cache", Check: failCheck, Optional: true}, {Name: "db", Check: failCheck}}, "fail", "pass"},
	} {
		r := newReport(t, lb.ReportConfig{}, tt.dependencies...)
		for i, h := range []http.Handler{r.Readiness(), r.Liveness()} {
			want := []string{tt.readiness, tt.liveness}[i]
			code, resp := get(t, h)
			require.Equal(t, want, resp.Status, tt.name)
			if want == "fail" {
				require.Equal(t, 503, code, tt.name)
			} else {
				require.Equal(t, 200, code, tt.name)
			}
		}
		require.NoError(t, r.Close())
	}
}

func TestReportResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReport(t, lb.ReportConfig{ServiceID: "id", Version: "1", ReleaseID: "1.2.2", Description: "a service"},
			lb.Dependency{Name: "db", Type: "datastore", Check: func(context.Context) error { time.Sleep(250 * time.Millisecond); return nil }},
			lb.Dependency{Name: "queue", Check: failCheck})
		defer r.Close()
		_, resp := get(t, r.Readiness())
		require.Equal(t, []string{"id", "1", "1.2.2", "a service"}, []string{resp.ServiceID, resp.Version, resp.ReleaseID, resp.Description})
		db, queue := resp.Checks["db:responseTime"][0], resp.Checks["queue:responseTime"][0]
		require.Equal(t, "datastore", db.ComponentType)
		require.Equal(t, "pass", db.Status)
		require.InDelta(t, 250, db.ObservedValue, 0)
		require.Equal(t, "ms", db.ObservedUnit)
		require.Equal(t, time.Now().UTC(), db.Time)
		require.Empty(t, db.Output)
		require.Equal(t, "component", queue.ComponentType)
		require.Equal(t, "fail", queue.Status)
		require.Equal(t, errService.Error(), queue.Output)
		require.Len(t, resp.Checks, 2)
		_, resp = get(t, r.Liveness())
		require.Empty(t, resp.Checks)

		withoutOutput := newReport(t, lb.ReportConfig{DisableOutput: true}, lb.Dependency{Name: "db", Check: failCheck})
		defer withoutOutput.Close()
		_, resp = get(t, withoutOutput.Readiness())
		require.Equal(t, "fail", resp.Status)
		require.Empty(t, resp.Checks["db:responseTime"][0].Output)
	})
}

// Concurrent requests share the checks, and a result is reused for CacheFor.
func TestReportReusesResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks atomic.Int32
		slow := func(context.Context) error { checks.Add(1); time.Sleep(500 * time.Millisecond); return nil }
		r := newReport(t, lb.ReportConfig{CacheFor: 2 * time.Second}, lb.Dependency{Name: "a", Check: slow}, lb.Dependency{Name: "b", Check: slow})
		defer r.Close()
		start := time.Now()
		done := make(chan string)
		for range 10 {
			go func() {
				_, resp := get(t, r.Readiness())
				done <- resp.Status
			}()
		}
		for range 10 {
			require.Equal(t, "pass", <-done)
		}
		require.Equal(t, 500*time.Millisecond, time.Since(start))
		require.Equal(t, int32(2), checks.Load())
		time.Sleep(2*time.Second - time.Nanosecond)
		get(t, r.Readiness())
		require.Equal(t, int32(2), checks.Load())
		time.Sleep(time.Nanosecond)
		get(t, r.Readiness())
		require.Equal(t, int32(4), checks.Load())
	})
}

// If a check ignores its context and hangs, it counts as failed after Timeout. Later requests do not wait for
// it, and it is not started again before it returns.
func TestReportWithAHungCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finish, checks := make(chan struct{}), atomic.Int32{}
		r := newReport(t, lb.ReportConfig{Timeout: time.Second, CacheFor: time.Millisecond},
			lb.Dependency{Name: "db", Check: func(context.Context) error { checks.Add(1); <-finish; return nil }})
		for i := range 5 {
			start := time.Now()
			code, resp := get(t, r.Readiness())
			require.Equal(t, 503, code)
			require.Contains(t, resp.Checks["db:responseTime"][0].Output, "timed out")
			wait := time.Second
			if i > 0 {
				wait = 0
			}
			require.Equal(t, wait, time.Since(start))
			time.Sleep(time.Minute)
		}
		require.Equal(t, int32(1), checks.Load())
		close(finish)
		time.Sleep(2 * time.Millisecond) // after CacheFor the failure is not reused any more
		_, resp := get(t, r.Readiness())
		require.Equal(t, "pass", resp.Status)
		require.NoError(t, r.Close())
	})
}

func TestReportSurvivesGoexit(t *testing.T) {
	r := newReport(t, lb.ReportConfig{}, lb.Dependency{Name: "db", Check: func(context.Context) error { runtime.Goexit(); return nil }})
	_, resp := get(t, r.Readiness())
	require.Equal(t, "fail", resp.Status)
	require.NoError(t, r.Close())
}

func TestReportDrain(t *testing.T) {
	r := newReport(t, lb.ReportConfig{})
	r.Drain("shutting down")
	code, resp := get(t, r.Readiness())
	require.Equal(t, 503, code)
	require.Equal(t, "shutting down", resp.Output)
	code, _ = get(t, r.Liveness())
	require.Equal(t, 200, code)
	r.Drain("")
	code, _ = get(t, r.Readiness())
	require.Equal(t, 200, code)
	require.NoError(t, r.Close())
	code, _ = get(t, r.Liveness())
	require.Equal(t, 503, code)
}

func TestReportHead(t *testing.T) {
	r := newReport(t, lb.ReportConfig{CacheFor: 5 * time.Second})
	defer r.Close()
	w := httptest.NewRecorder()
	r.Readiness().ServeHTTP(w, httptest.NewRequest(http.MethodHead, "/health", nil))
	require.Equal(t, 200, w.Code)
	require.Zero(t, w.Body.Len())
	require.Equal(t, "max-age=5", w.Header().Get("Cache-Control"))
}

func TestReportInvalid(t *testing.T) {
	_, err := lb.NewReport(lb.ReportConfig{CacheFor: -1, Timeout: -1},
		lb.Dependency{Name: "a:b", Check: succeed}, lb.Dependency{Name: "c"}, lb.Dependency{Name: "c", Check: succeed})
	require.ErrorIs(t, err, lb.ErrInvalid)
	for _, text := range []string{"CacheFor is -1ns", "Timeout is -1ns", `Dependency 0.Name is "a:b"`, "Dependency 1.Check is nil", `Dependency 2.Name is "c"`} {
		require.ErrorContains(t, err, text)
	}
}

// checkThatTakes returns a check that succeeds after d, unless its context ends first.
func checkThatTakes(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// A Kubernetes probe and a Checker give up after a second.
func TestReportWaitsLessForOptionalDependencies(t *testing.T) {
	const ms = time.Millisecond
	optional := func(name string, d time.Duration) lb.Dependency {
		return lb.Dependency{Name: name, Optional: true, Check: checkThatTakes(d)}
	}
	slowDB := lb.Dependency{Name: "db", Check: checkThatTakes(900 * ms)}
	for _, tt := range []struct {
		name         string
		timeout      time.Duration
		dependencies []lb.Dependency
		status       string
		takes        time.Duration
	}{
		{"silent ones share the wait", 0, []lb.Dependency{optional("cache", time.Hour), optional("mail", time.Hour)}, "warn", 500 * ms},
		{"a set Timeout applies to them", time.Second, []lb.Dependency{optional("cache", 900*ms)}, "pass", 900 * ms},
		{"before a slow required one", 0, []lb.Dependency{optional("cache", 400*ms), slowDB}, "pass", 900 * ms},
		{"after a slow required one", 0, []lb.Dependency{slowDB, optional("cache", 400*ms)}, "pass", 900 * ms},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReport(t, lb.ReportConfig{Timeout: tt.timeout}, tt.dependencies...)
				defer r.Close()
				for range 3 {
					began := time.Now()
					code, resp := get(t, r.Readiness())
					require.Equal(t, 200, code)
					require.Equal(t, tt.status, resp.Status)
					require.Equal(t, tt.takes, time.Since(began))
					time.Sleep(10 * time.Second)
				}
			})
		})
	}
}

// A check that must connect first would never succeed if it ended with the response.
func TestOptionalCheckKeepsItsWholeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		connect := 800 * time.Millisecond
		r := newReport(t, lb.ReportConfig{}, lb.Dependency{Name: "cache", Optional: true, Check: func(ctx context.Context) error {
			if err := checkThatTakes(connect)(ctx); err != nil {
				return err
			}
			connect = 0
			return nil
		}})
		defer r.Close()
		for _, want := range []string{"warn", "pass"} {
			_, resp := get(t, r.Readiness())
			require.Equal(t, want, resp.Status)
			time.Sleep(10 * time.Second)
		}
	})
}
