package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A result holds the values that one benchmark measured for one implementation, by
// unit, with a value for each run.
type result struct {
	name, params, impl string
	values             map[string][]float64
}

var (
	benchmarkName  = regexp.MustCompile(`^Benchmark(\S+?)(?:-\d+)?(?:\s+|$)`)
	valuesAndUnits = regexp.MustCompile(`^\d+((?:\s+(?:[-+\d.e]+|NaN|[-+]Inf) \S+)+)$`)
)

// parse reads the output of go test -bench. Benchmarks must be named
// Benchmark<Name>/<param>=<value>/.../impl=<name>. go test prints the name before a run and the
// values after it, so the log of a library can stand between them.
func parse(output string) (results []result, err error) {
	var benchmark string // the one that has begun last
	for text := range strings.Lines(output) {
		text = strings.TrimSpace(text)
		if m := benchmarkName.FindStringSubmatch(text); m != nil {
			benchmark = m[1]
			text = strings.TrimPrefix(text, m[0])
		}
		m := valuesAndUnits.FindStringSubmatch(text)
		if m == nil {
			continue
		}
		path, impl, ok := strings.Cut(benchmark, "/impl=")
		if !ok {
			return nil, fmt.Errorf("benchmark %s does not end in /impl=name", benchmark)
		}
		name, params, _ := strings.Cut(path, "/")
		i := slices.IndexFunc(results, func(r result) bool { return r.name == name && r.params == params && r.impl == impl })
		if i < 0 {
			i = len(results)
			results = append(results, result{name, params, impl, map[string][]float64{}})
		}
		fields := strings.Fields(m[1])
		for k := 0; k+1 < len(fields); k += 2 {
			v, err := strconv.ParseFloat(fields[k], 64)
			if err != nil {
				return nil, fmt.Errorf("benchmark %s: %w", benchmark, err)
			}
			results[i].values[fields[k+1]] = append(results[i].values[fields[k+1]], v)
		}
	}
	if len(results) == 0 {
		return nil, errors.New("no benchmark has run, so check the name of the folder and -bench")
	}
	return results, nil
}

const ours = "parley"

// writeTables prints a table for each benchmark, with a row for each parameter and
// unit, and a column for each implementation. Ours is the first column. A benchmark
// without ours has no table. The notes stand above the tables of their names.
func writeTables(w io.Writer, results []result, notes map[string]string) {
	for len(results) > 0 {
		name := results[0].name
		var group, rest []result
		for _, r := range results {
			if r.name == name {
				group = append(group, r)
			} else {
				rest = append(rest, r)
			}
		}
		writeTable(w, name, notes[name], group)
		results = rest
	}
}

func writeTable(w io.Writer, name, note string, group []result) {
	impls := unique(group, func(r result) string { return r.impl })
	i := slices.Index(impls, ours)
	if i < 0 {
		return
	}
	impls = slices.Insert(slices.Delete(impls, i, i+1), 0, ours)
	fmt.Fprintf(w, "\n### %s\n\n", name)
	if note != "" {
		fmt.Fprintln(w, note)
	}
	fmt.Fprintf(w, "| | unit | %s | lead |\n|---|---|%s---:|\n", strings.Join(impls, " | "), strings.Repeat("---:|", len(impls)))
	for _, params := range unique(group, func(r result) string { return r.params }) {
		for _, unit := range unitsOf(group, params) {
			cells := make([]float64, len(impls))
			for i, impl := range impls {
				cells[i] = find(group, params, impl, unit)
			}
			label, format := presentation(unit)
			fmt.Fprintf(w, "| %s | %s |", strings.ReplaceAll(params, "/", ", "), label)
			best := bestOf(cells, unit)
			for _, v := range cells {
				switch {
				case v < 0:
					fmt.Fprint(w, " |")
				case v == best:
					fmt.Fprintf(w, " **%s** |", format(v))
				default:
					fmt.Fprintf(w, " %s |", format(v))
				}
			}
			fmt.Fprintf(w, " %s |\n", lead(cells, impls, unit))
		}
	}
}

// moreIsBetter reports whether larger values of a unit are better, as with rates.
func moreIsBetter(unit string) bool { return strings.HasSuffix(unit, "/s") }

// oneIsBest reports whether values of a unit should be as close to 1 as possible.
func oneIsBest(unit string) bool { return strings.HasSuffix(unit, "/ideal") }

// bestOf returns the best value of the cells. Cells without a value are negative. If all
// are, bestOf returns -1.
func bestOf(cells []float64, unit string) float64 {
	present := slices.DeleteFunc(slices.Clone(cells), func(v float64) bool { return v < 0 })
	switch {
	case len(present) == 0:
		return -1
	case moreIsBetter(unit):
		return slices.Max(present)
	case oneIsBest(unit):
		return slices.MinFunc(present, func(a, b float64) int { return cmp.Compare(math.Abs(a-1), math.Abs(b-1)) })
	}
	return slices.Min(present)
}

// lead returns how many times better ours is than the best of the others. It returns
// nothing above 100: the implementations then do different work, and the values
// themselves say more. The first cell is ours.
func lead(cells []float64, impls []string, unit string) string {
	if oneIsBest(unit) {
		return ""
	}
	var peers []float64
	for j, impl := range impls {
		if !strings.HasPrefix(impl, ours) { // our own variants are no peers
			peers = append(peers, cells[j])
		}
	}
	us, peer := cells[0], bestOf(peers, unit)
	if moreIsBetter(unit) {
		us, peer = peer, us
	}
	if us <= 0 || peer <= 0 || peer/us > 100 {
		return ""
	}
	if peer/us >= 10 {
		return fmt.Sprintf("%.0f×", peer/us)
	}
	return fmt.Sprintf("%.2g×", peer/us)
}

// find returns the median of one cell, or -1 if nothing was measured.
func find(group []result, params, impl, unit string) float64 {
	for _, r := range group {
		if v := r.values[unit]; r.params == params && r.impl == impl && len(v) > 0 {
			return median(v)
		}
	}
	return -1
}

func median(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// unitsOf lists the units that a table shows for the given parameters. If a rate was measured, these
// are the rates and the 99th percentile. Otherwise they are all but those of allocations.
func unitsOf(group []result, params string) []string {
	var units []string
	for _, r := range group {
		if r.params == params {
			units = slices.AppendSeq(units, maps.Keys(r.values))
		}
	}
	slices.Sort(units)
	units = slices.Compact(units)
	rates := slices.DeleteFunc(slices.Clone(units), func(unit string) bool { return !moreIsBetter(unit) })
	if len(rates) == 0 {
		return slices.DeleteFunc(units, func(unit string) bool { return unit == "B/op" || unit == "allocs/op" })
	}
	if slices.Contains(units, p99) {
		return append(rates, p99)
	}
	return rates
}

const p99 = "p99-µs"

func unique(group []result, f func(result) string) (values []string) {
	for _, r := range group {
		if v := f(r); !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return values
}

// presentation returns how a table names a unit, and how it prints its values.
func presentation(unit string) (label string, format func(float64) string) {
	switch unit {
	case "ns/op":
		return "time", duration
	case p99:
		return "p99", func(microseconds float64) string { return duration(microseconds * 1e3) }
	}
	return unit, number
}

// duration formats three significant digits, in the unit that fits.
func duration(nanoseconds float64) string {
	v := nanoseconds
	for _, unit := range []string{"ns", "µs", "ms"} {
		if v < 999.5 {
			return fmt.Sprintf("%.3g %s", v, unit)
		}
		v /= 1000
	}
	return fmt.Sprintf("%.3g s", v)
}

// number formats three significant digits, with a suffix for large numbers.
func number(v float64) string {
	switch {
	case v >= 999.5e6:
		return fmt.Sprintf("%.3gG", v/1e9)
	case v >= 999.5e3:
		return fmt.Sprintf("%.3gM", v/1e6)
	case v >= 1e4:
		return fmt.Sprintf("%.3gk", v/1e3)
	case v >= 999.5:
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}
