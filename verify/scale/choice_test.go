package scale

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// The services of "Choose a guard" in docs/overload.md. An overload is measured after its queue has filled,
// and for more than ten times WaitFor, after which an Adaptive lets its own queue grow again.
var (
	quickOverload = bottleneck{workers: 5, replicas: 1, timeout: 5, periods: []period{
		{length: 5, rate: 250, call: 0.01},
		{length: 10, rate: 1000, call: 0.01},
		{length: 40, rate: 1000, call: 0.01},
	}}
	slowOverload = bottleneck{workers: 20, replicas: 1, timeout: 30, periods: []period{
		{length: 120, rate: 5, call: 2},
		{length: 120, rate: 20, call: 2},
		{length: 1000, rate: 20, call: 2},
	}}
	slowDependency = bottleneck{workers: 100, replicas: 1, timeout: 5, periods: []period{
		{length: 60, rate: 20, call: 0.1, shape: mixed},
		{length: 300, rate: 20, call: 3, shape: mixed},
	}}
	quickErrors = bottleneck{workers: 100, replicas: 1, timeout: 5, periods: []period{
		{length: 15, rate: 500, call: 0.1},
		{length: 5, rate: 500, call: 0.1, unavailable: true},
		{length: 30, rate: 500, call: 0.1},
	}}
	sharedDatabase = bottleneck{workers: 40, replicas: 20, timeout: 5, periods: []period{
		{length: 10, rate: 200, call: 0.1},
		{length: 20, rate: 800, call: 0.1},
		{length: 50, rate: 800, call: 0.1},
	}}
	healthyDatabase = bottleneck{workers: 40, replicas: 20, timeout: 5, periods: []period{
		{length: 5, rate: 320, call: 0.1},
		{length: 50, rate: 320, call: 0.1},
	}}
)

func noGuard(*testing.T) breaker.Guard { return nil }

func bulkheadOf(concurrent int) guardFunc { return bulkheadWithQueue(concurrent, concurrent) }

func bulkheadWithQueue(concurrent, waiting int) guardFunc {
	return func(t *testing.T) breaker.Guard {
		guard, err := breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: concurrent, Waiting: waiting})
		require.NoError(t, err)
		return guard
	}
}

func adaptiveWith(config breaker.AdaptiveConfig) guardFunc {
	return func(t *testing.T) breaker.Guard {
		guard, err := breaker.NewAdaptive(config)
		require.NoError(t, err)
		return guard
	}
}

// forQuickCalls adds the settings of "Protecting your own service".
func forQuickCalls(config breaker.AdaptiveConfig) guardFunc {
	config.Algorithm = breaker.Gradient{MaxLatency: 500 * time.Millisecond}
	config.WaitFor = 3 * time.Second
	config.Waiting = 10_000
	return adaptiveWith(config)
}

// forLongCalls has the settings of AdaptiveConfig.Window, for ten usual calls in flight.
func forLongCalls(call time.Duration) guardFunc {
	return adaptiveWith(breaker.AdaptiveConfig{Min: 20, Algorithm: breaker.Gradient{Remeasure: 100 * call}, Window: call})
}

// Each Min is twice the calls that run at once in the first period of its service.
func TestChoiceOfAGuard(t *testing.T) {
	for _, row := range []struct {
		name     string
		service  bottleneck
		adaptive guardFunc

		unguarded, withBulkhead, withAdaptive figure
	}{
		{"Twice the capacity, calls of 10 ms", quickOverload, forQuickCalls(breaker.AdaptiveConfig{Min: 5}), figure{20, 5}, figure{100, 0.019}, figure{100, 0.28}},
		{"Twice the capacity, calls of 2 s", slowOverload, forLongCalls(2 * time.Second), figure{10, 30}, figure{100, 3.9}, figure{100, 3.8}},
		{"A dependency slows from 100 ms to 3 s", slowDependency, forQuickCalls(breaker.AdaptiveConfig{Min: 4}), figure{84, 1.8}, figure{84, 1.8}, figure{8, 1.9}},
		{"The 30 s after five seconds of quick 503s", quickErrors, forQuickCalls(breaker.AdaptiveConfig{Min: 100}), figure{100, 0.1}, figure{100, 0.1}, figure{100, 0.1}},
		{"20 replicas on one database, at twice its capacity", sharedDatabase, forQuickCalls(breaker.AdaptiveConfig{Min: 2, Initial: 10}), figure{7, 5}, figure{98, 0.17}, figure{100, 0.77}},
	} {
		t.Run(row.name, func(t *testing.T) {
			checkFigure(t, "no guard", row.service, noGuard, row.unguarded)
			checkFigure(t, "Bulkhead", row.service, bulkheadOf(row.service.workers/row.service.replicas), row.withBulkhead)
			checkFigure(t, "Adaptive", row.service, row.adaptive, row.withAdaptive)
		})
	}
}

func TestChoiceOfOtherSettings(t *testing.T) {
	for _, row := range []struct {
		name    string
		service bottleneck
		guard   guardFunc
		want    figure
	}{
		{"Calls of 2 s, `Adaptive` with only `Min`", slowOverload, adaptiveWith(breaker.AdaptiveConfig{Min: 20}), figure{27, 25}},
		{"Slow dependency, `Adaptive` with only `Min`", slowDependency, adaptiveWith(breaker.AdaptiveConfig{Min: 4}), figure{76, 1.8}},
		{"Slow dependency, `Adaptive` with a `Min` of 20", slowDependency, forQuickCalls(breaker.AdaptiveConfig{Min: 20}), figure{36, 2}},
		{"Slow dependency, `Bulkhead` of 20 instead of 100", slowDependency, bulkheadOf(20), figure{38, 3.1}},
		{"Quick 503s, `Adaptive` with a `Min` of 1", quickErrors, forQuickCalls(breaker.AdaptiveConfig{Min: 1}), figure{81, 0.1}},
		{"20 replicas, each with a `Bulkhead` of the whole capacity", sharedDatabase, bulkheadOf(sharedDatabase.workers), figure{100, 4}},
		{"20 replicas at 80% of the capacity, `Bulkhead` of 2 with a `Waiting` of 2", healthyDatabase, bulkheadWithQueue(2, 2), figure{91, 0.13}},
		{"20 replicas at 80% of the capacity, `Bulkhead` of 2 with a `Waiting` of 20", healthyDatabase, bulkheadWithQueue(2, 20), figure{100, 0.19}},
	} {
		t.Run(row.name, func(t *testing.T) { checkFigure(t, row.name, row.service, row.guard, row.want) })
	}
}

// A figure has the share of the calls that succeed, and their mean latency.
type figure struct{ percent, seconds float64 }

func (f figure) String() string { return fmt.Sprintf("%.0f%% in %.2g s", f.percent, f.seconds) }

func parseFigure(t *testing.T, text string) (f figure) {
	t.Helper()
	_, err := fmt.Sscanf(text, "%f%% in %f s", &f.percent, &f.seconds)
	require.NoError(t, err, "the figure %q", text)
	return f
}

// isWorse reports whether f serves fewer calls, or takes longer without serving clearly more.
func (f figure) isWorse(other figure) bool {
	return f.percent < other.percent || f.seconds > other.seconds && f.percent <= other.percent+3
}

// checkFigure measures a service behind a guard, and fails if the result is worse than want.
// The low figures of an Adaptive are bounds of docs/known-faults.md#adaptive-refuses-calls.
func checkFigure(t *testing.T, name string, service bottleneck, guard guardFunc, want figure) {
	t.Helper()
	calls := service.measure(t, guard)
	measured := parseFigure(t, figure{100 - calls.lost(), calls.meanTime()}.String()) // rounded like want
	t.Logf("%s: %v", name, measured)
	switch {
	case measured.isWorse(want):
		t.Errorf("%s: %v is worse than %v", name, measured, want)
	case measured != want:
		t.Logf("%s: %v is better than %v, so update the test", name, measured, want)
	}
}
