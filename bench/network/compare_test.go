//go:build linux

package network

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/internal/wan"
	"github.com/parley-go/parley/bench/kv/servers"
)

var (
	near   = wan.Shape{RoundTrip: 2 * time.Millisecond, Mbit: 100}
	middle = wan.Shape{RoundTrip: 70 * time.Millisecond, Mbit: 100}
	far    = wan.Shape{RoundTrip: 250 * time.Millisecond, Mbit: 100}

	allLinks = []wan.Shape{near, middle, far, lossy(middle), narrow(middle)}
)

func lossy(s wan.Shape) wan.Shape {
	s.Loss = 0.01
	return s
}

func narrow(s wan.Shape) wan.Shape {
	s.Mbit = 10
	return s
}

func linkName(s wan.Shape) string {
	name := fmt.Sprint("rtt=", s.RoundTrip)
	if s.Loss > 0 {
		name += fmt.Sprintf("/loss=%v%%", 100*s.Loss)
	}
	if s.Mbit != 100 {
		name += fmt.Sprint("/Mbit=", s.Mbit)
	}
	return name
}

// A system runs on the hosts of a site.
type system interface {
	// ready returns nil once the system has started.
	ready() error
}

// A column starts a system without waiting for it. The system ends with t.
type column[S system] struct {
	name  string
	start func(t testing.TB, s *site) S
}

// figures has the results of a measurement by their units.
type figures map[string]float64

// A table describes a comparison. It has a cell for each link and column.
type table[S system] struct {
	nodes   int
	links   []wan.Shape
	columns []column[S]
	measure func(S, *site) (figures, error)
}

// A cell is one system on a site of its own.
type cell[S system] struct {
	site   *site
	system S
	result
}

type result struct {
	name    string
	figures figures
	err     error
}

// run reports each cell as a benchmark. The flag -count of go test repeats only these reports.
func (t table[S]) run(b *testing.B) {
	for _, r := range t.measureCells(b) {
		b.Run(r.name, r.report)
	}
}

// measureCells measures all cells at the same time, and stops their systems.
func (t table[S]) measureCells(b *testing.B) (results []result) {
	systems := &scope{TB: b}
	defer systems.end()
	cells := t.start(b, systems)
	var running sync.WaitGroup
	delivered, late := countPackets(cells)
	for _, c := range cells {
		running.Go(func() { c.figures, c.err = t.measure(c.system, c.site) })
	}
	running.Wait()
	deliveredAfter, lateAfter := countPackets(cells)
	fmt.Printf("The machine has delayed %d of %d packets by more than %v.\n", lateAfter-late, deliveredAfter-delivered, wan.Tolerance)
	for _, c := range cells {
		results = append(results, c.result)
	}
	return results
}

// start starts the cells that -bench selects. It returns when all are ready, so that no start disturbs
// a measurement.
func (t table[S]) start(b *testing.B, systems *scope) (cells []*cell[S]) {
	for _, link := range t.links {
		for _, column := range t.columns {
			if name := linkName(link) + "/impl=" + column.name; isSelected(b, name) {
				s := newSite(systems, t.nodes, link)
				cells = append(cells, &cell[S]{s, column.start(systems, s), result{name: name}})
			}
		}
	}
	var starting sync.WaitGroup
	for _, c := range cells {
		starting.Go(func() { c.err = await(c.system.ready) })
	}
	starting.Wait()
	for _, c := range cells {
		require.NoError(b, c.err, c.name)
	}
	return cells
}

// isSelected reports whether -bench matches a name. Package testing appends #01 to its next use.
func isSelected(b *testing.B, name string) (selected bool) {
	b.Run(name, func(b *testing.B) {
		selected = true
		b.SkipNow()
	})
	return selected
}

func countPackets[S system](cells []*cell[S]) (delivered, late int64) {
	for _, c := range cells {
		d, l := c.site.Packets()
		delivered += d
		late += l
	}
	return delivered, late
}

func (r result) report(b *testing.B) {
	require.NoError(b, r.err)
	servers.OmitClientFigures(b)
	for unit, value := range r.figures {
		b.ReportMetric(value, unit)
	}
}

// A scope runs its cleanups before the benchmark ends. They run at the same time, because many wait.
type scope struct {
	testing.TB
	cleanups []func()
}

func (s *scope) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

func (s *scope) end() {
	var running sync.WaitGroup
	for _, f := range s.cleanups {
		running.Go(f)
	}
	running.Wait()
}
