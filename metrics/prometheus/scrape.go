package metrics

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/parley-go/parley/internal/ops/diagnose"
)

// sourceTimeout is how long a scrape waits for a source. It is above askTimeout, and half of the time that
// Prometheus gives a scrape by default.
const sourceTimeout = 5 * time.Second

// Collect is called by Prometheus for each scrape.
func (c *Collector) Collect(metrics chan<- prometheus.Metric) {
	c.mu.Lock()
	all := maps.Clone(c.sources) // Add changes no slice in place
	c.mu.Unlock()
	var reading sync.WaitGroup // some sources wait for other nodes
	for name, sources := range all {
		for _, s := range sources {
			reading.Go(func() {
				for _, metric := range c.readInTime(name, s) {
					metrics <- metric
				}
			})
		}
	}
	reading.Wait()
	c.durations.Collect(metrics)
}

// readInTime returns the metrics of a source, or the problem that it hangs. Scrapes share a read that has not
// ended, so that goroutines cannot pile up behind such a source.
func (c *Collector) readInTime(name string, s *addedSource) []prometheus.Metric {
	read := c.reads.DoChan(fmt.Sprintf("%p", s), func() (any, error) { return s.read(name), nil })
	select {
	case result := <-read:
		return result.Val.([]prometheus.Metric)
	case <-time.After(sourceTimeout):
		return s.unknown(name)
	}
}

// read returns the metrics of the source.
func (s *addedSource) read(name string) (metrics []prometheus.Metric) {
	defer func() {
		if recover() != nil { // otherwise the panic would end the process
			metrics = s.unknown(name)
		}
	}()
	return s.gather(name, s.write)
}

// unknown returns the problems of a source that has not said how it is.
func (s *addedSource) unknown(name string) []prometheus.Metric {
	return s.gather(name, func(m sink) {
		m.problems(s.partial.Problems())
		m.problems([]diagnose.Problem{{Kind: diagnose.StatusUnknown}})
	})
}

// gather returns what write writes with the labels of the source.
func (s *addedSource) gather(name string, write func(m sink)) []prometheus.Metric {
	var mu sync.Mutex
	var metrics []prometheus.Metric
	add := func(metric prometheus.Metric) {
		mu.Lock()
		defer mu.Unlock()
		metrics = append(metrics, metric)
	}
	write(sink{add: add, source: s.kind, partial: &s.partial}.with("name", name))
	return metrics
}
