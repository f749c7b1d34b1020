package pubsub_test

import (
	"testing"
	"time"

	"github.com/parley-go/parley/bench/internal/processor"
)

// A meter adds up the timed parts of a benchmark.
type meter struct {
	count              int
	elapsed, processor time.Duration
}

// measure times a function that processes count messages or deliveries.
func (m *meter) measure(b *testing.B, count int, process func() error) {
	used, start := processor.Time(b), time.Now()
	check(b, process())
	m.elapsed += time.Since(start)
	m.processor += processor.Time(b) - used
	m.count += count
}

// report reports the rate, and the processor time for each message or delivery.
func (m *meter) report(b *testing.B, unit string) {
	b.ReportMetric(float64(m.count)/m.elapsed.Seconds(), unit)
	b.ReportMetric(m.processor.Seconds()*1e6/float64(m.count), "cpu-µs/op")
	b.ReportMetric(0, "ns/op")
}

// unlessShort returns count, or short with the flag -short.
func unlessShort(count, short int) int {
	if testing.Short() {
		return short
	}
	return count
}

func check(b *testing.B, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}
