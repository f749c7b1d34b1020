package metrics_test

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/wait"
	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/transport/sim"
)

const monitorInterval = 30 * time.Second

// A monitor scrapes the collectors of a simulated world, as Prometheus would.
type monitor struct {
	*sim.World
	ctx   context.Context // ends with the recording
	tasks sync.WaitGroup

	mu      sync.Mutex
	targets map[string]*prometheus.Registry // by instance
	series  map[string]map[int]float64      // the values by the number of the scrape
	scrapes int
}

// record calls run in virtual time, and returns the monitor with the series of that time.
func record(t *testing.T, run func(m *monitor)) *monitor { return recordSeed(t, 0, run) }

func recordSeed(t *testing.T, seed uint64, run func(m *monitor)) (m *monitor) {
	needPromtool(t)
	sim.Run(t, sim.Config{Seed: seed, Limit: day}, func(w *sim.World) {
		ctx, cancel := context.WithCancel(w.T().Context())
		m = &monitor{World: w, ctx: ctx, targets: map[string]*prometheus.Registry{}, series: map[string]map[int]float64{}}
		defer m.tasks.Wait()
		defer cancel()
		m.every(monitorInterval, m.scrapeAll)
		run(m)
	})
	require.NotEmpty(t, m.series)
	return m
}

// every calls f after each period until the recording ends, even if the previous call has not returned.
func (m *monitor) every(period time.Duration, f func()) {
	m.tasks.Go(func() {
		for wait.Slept(m.ctx, period) {
			m.tasks.Go(f)
		}
	})
}

// watch returns the collector of a process that has just started.
func (m *monitor) watch(instance string) *metrics.Collector {
	collector := metrics.New()
	started := prometheus.NewGauge(prometheus.GaugeOpts{Name: "process_start_time_seconds"})
	started.SetToCurrentTime()
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector, started)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.targets[instance] = registry
	return collector
}

// kill ends a process, and with it its series.
func (m *monitor) kill(instance string) {
	m.mu.Lock()
	delete(m.targets, instance)
	m.mu.Unlock()
	m.Crash(instance)
}

func (m *monitor) scrapeAll() {
	m.mu.Lock()
	number, targets := m.scrapes, maps.Clone(m.targets)
	m.scrapes++
	m.mu.Unlock()
	for instance, registry := range targets {
		m.tasks.Go(func() { m.scrape(number, instance, registry) })
	}
}

func (m *monitor) scrape(number int, instance string, registry *prometheus.Registry) {
	samples := must(expfmt.ExtractSamples(&expfmt.DecodeOptions{}, must(registry.Gather())...))
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, sample := range samples {
		sample.Metric["job"] = "shop"
		sample.Metric["instance"] = model.LabelValue(instance)
		name := sample.Metric.String()
		if m.series[name] == nil {
			m.series[name] = map[int]float64{}
		}
		m.series[name][number] = float64(sample.Value)
	}
}

// A check is a query at the end of a recording.
type check struct {
	query string
	want  []string // the labels of all its results, which have the value 1
}

// verify gives the series and the rules to promtool, which runs the checks.
func (m *monitor) verify(t *testing.T, checks ...check) {
	var test strings.Builder
	fmt.Fprintf(&test, "\n  - interval: %v\n    input_series:", monitorInterval)
	for name := range m.series {
		fmt.Fprintf(&test, "\n      - {series: %q, values: %s}", name, m.valuesOf(name))
	}
	test.WriteString("\n    promql_expr_test:")
	end := time.Duration(m.scrapes-1) * monitorInterval
	for _, c := range checks {
		fmt.Fprintf(&test, "\n      - expr: %q\n        eval_time: %v\n        exp_samples:", c.query, end)
		for _, labels := range c.want {
			fmt.Fprintf(&test, "\n          - {labels: %q, value: 1}", labels)
		}
	}
	runPromtool(t, test.String())
}

// valuesOf returns the values of a series in the notation of promtool.
func (m *monitor) valuesOf(name string) string {
	values := make([]string, m.scrapes)
	for number := range values {
		values[number] = "stale"
		if value, ok := m.series[name][number]; ok {
			values[number] = strconv.FormatFloat(value, 'f', -1, 64)
		}
	}
	return strings.Join(values, " ")
}
