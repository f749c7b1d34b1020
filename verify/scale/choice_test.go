package scale

import (
	"fmt"
	"os"
	"strings"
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

// forLongCalls has the settings of "Calls of seconds", for ten usual calls in flight.
func forLongCalls(call time.Duration) guardFunc {
	return adaptiveWith(breaker.AdaptiveConfig{Min: 20, Algorithm: breaker.Gradient{Remeasure: 100 * call}, Window: call})
}

// Each Min is twice the calls that run at once in the first period of its service.
func TestChoiceOfAGuard(t *testing.T) {
	for _, row := range []struct {
		name     string
		service  bottleneck
		adaptive guardFunc
	}{
		{"Twice the capacity, calls of 10 ms", quickOverload, forQuickCalls(breaker.AdaptiveConfig{Min: 5})},
		{"Twice the capacity, calls of 2 s", slowOverload, forLongCalls(2 * time.Second)},
		{"A dependency slows from 100 ms to 3 s", slowDependency, forQuickCalls(breaker.AdaptiveConfig{Min: 4})},
		{"The 30 s after five seconds of quick 503s", quickErrors, forQuickCalls(breaker.AdaptiveConfig{Min: 100})},
		{"20 replicas on one database, at twice its capacity", sharedDatabase, forQuickCalls(breaker.AdaptiveConfig{Min: 2, Initial: 10})},
	} {
		t.Run(row.name, func(t *testing.T) {
			requireRow(t, row.name, row.service, noGuard, bulkheadOf(row.service.workers/row.service.replicas), row.adaptive)
		})
	}
}

func TestChoiceOfOtherSettings(t *testing.T) {
	for _, row := range []struct {
		name    string
		service bottleneck
		guard   guardFunc
	}{
		{"Calls of 2 s, `Adaptive` with only `Min`", slowOverload, adaptiveWith(breaker.AdaptiveConfig{Min: 20})},
		{"Slow dependency, `Adaptive` with only `Min`", slowDependency, adaptiveWith(breaker.AdaptiveConfig{Min: 4})},
		{"Slow dependency, `Adaptive` with a `Min` of 20", slowDependency, forQuickCalls(breaker.AdaptiveConfig{Min: 20})},
		{"Slow dependency, `Bulkhead` of 20 instead of 100", slowDependency, bulkheadOf(20)},
		{"Quick 503s, `Adaptive` with a `Min` of 1", quickErrors, forQuickCalls(breaker.AdaptiveConfig{Min: 1})},
		{"20 replicas, each with a `Bulkhead` of the whole capacity", sharedDatabase, bulkheadOf(sharedDatabase.workers)},
		{"20 replicas at 80% of the capacity, `Bulkhead` of 2 with a `Waiting` of 2", healthyDatabase, bulkheadWithQueue(2, 2)},
		{"20 replicas at 80% of the capacity, `Bulkhead` of 2 with a `Waiting` of 20", healthyDatabase, bulkheadWithQueue(2, 20)},
	} {
		t.Run(row.name, func(t *testing.T) { requireRow(t, row.name, row.service, row.guard) })
	}
}

// A figure is one cell of a table in the manual.
type figure struct{ percent, seconds float64 }

func (f figure) String() string { return fmt.Sprintf("%.0f%% in %.2g s", f.percent, f.seconds) }

func parseFigure(t *testing.T, text string) (f figure) {
	t.Helper()
	_, err := fmt.Sscanf(strings.TrimSpace(text), "%f%% in %f s", &f.percent, &f.seconds)
	require.NoError(t, err, "the figure %q", text)
	return f
}

// isWorse reports whether f serves fewer calls, or takes longer without serving clearly more.
func (f figure) isWorse(other figure) bool {
	return f.percent < other.percent || f.seconds > other.seconds && f.percent <= other.percent+3
}

// documentedRow returns the figures of a row in docs/overload.md.
func documentedRow(t *testing.T, name string) (figures []figure) {
	t.Helper()
	page, err := os.ReadFile("../../docs/overload.md")
	require.NoError(t, err)
	_, rest, found := strings.Cut(string(page), "| "+name+" |")
	require.True(t, found, "docs/overload.md has no row %q", name)
	row, _, _ := strings.Cut(rest, "\n")
	for text := range strings.SplitSeq(strings.TrimRight(row, " |\r"), "|") {
		figures = append(figures, parseFigure(t, text))
	}
	return figures
}

// requireRow measures a service behind each guard, and fails if a figure is worse than that in the manual.
// The low figures of an Adaptive are bounds of docs/known-faults.md#adaptive-refuses-calls.
func requireRow(t *testing.T, name string, service bottleneck, guards ...guardFunc) {
	t.Helper()
	documented := documentedRow(t, name)
	require.Len(t, documented, len(guards), "the figures of the row in docs/overload.md")
	var row strings.Builder
	for i, guard := range guards {
		calls := service.measure(t, guard)
		measured := parseFigure(t, figure{100 - calls.lost(), calls.meanTime()}.String()) // rounded as in the manual
		fmt.Fprintf(&row, " %v |", measured)
		switch {
		case measured.isWorse(documented[i]):
			t.Errorf("%v is worse than %v in docs/overload.md", measured, documented[i])
		case measured != documented[i]:
			t.Logf("%v is better than %v, so update docs/overload.md", measured, documented[i])
		}
	}
	t.Logf("| %s |%s", name, &row)
}
