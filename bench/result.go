package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A column is one implementation in a table.
type column struct {
	impl    string
	with    string // a setting that differs from our default, if any
	without string // what its guarantee leaves out, if it is weaker than ours
}

// A result holds the values that one benchmark measured for one implementation, by
// unit, with a value for each run.
type result struct {
	name, params string
	column
	values map[string][]float64
}

var (
	// go test appends a number to a name that is repeated, and then the number of processors.
	benchmarkName  = regexp.MustCompile(`^Benchmark(\S+?)(?:#\d+)?(?:-\d+)?(?:\s+|$)`)
	valuesAndUnits = regexp.MustCompile(`^\d+((?:\s+(?:[-+\d.e]+|NaN|[-+]Inf) \S+)+)$`)
)

// parse reads the output of go test -bench. Benchmarks must be named
// Benchmark<Name>/<param>=<value>/.../impl=<name>, and /without=<text> follows for a weaker guarantee,
// or /with=<setting> for a setting of ours.
// go test prints the name before a run and the values after it, so the log of a library can stand
// between them.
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
		named, err := newResult(benchmark)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(results, named.hasNameOf)
		if i < 0 {
			i = len(results)
			results = append(results, named)
		}
		if err := results[i].addRun(strings.Fields(m[1])); err != nil {
			return nil, fmt.Errorf("benchmark %s: %w", benchmark, err)
		}
	}
	return results, nil
}

// newResult returns a result without values.
func newResult(benchmark string) (result, error) {
	path, impl, ok := strings.Cut(benchmark, "/impl=")
	if !ok {
		return result{}, fmt.Errorf("benchmark %s does not end in /impl=name", benchmark)
	}
	name, params, _ := strings.Cut(path, "/")
	impl, without, _ := strings.Cut(impl, "/without=")
	without = strings.ReplaceAll(without, "_", " ") // go test has replaced the spaces
	impl, with, _ := strings.Cut(impl, "/with=")
	return result{name, params, column{impl, with, without}, map[string][]float64{}}, nil
}

func (r result) hasNameOf(other result) bool {
	return r.name == other.name && r.params == other.params && r.column == other.column
}

// addRun adds the fields of a line, in which each value is followed by its unit.
func (r result) addRun(fields []string) error {
	for pair := range slices.Chunk(fields, 2) {
		value, err := strconv.ParseFloat(pair[0], 64)
		if err != nil {
			return err
		}
		r.values[pair[1]] = append(r.values[pair[1]], value)
	}
	return nil
}

// runs returns how many runs the result has.
func (r result) runs() (count int) {
	for _, values := range r.values {
		count = max(count, len(values))
	}
	return count
}

func median(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// unique returns the different values of f, in the order of the results.
func unique[T comparable](results []result, f func(result) T) (values []T) {
	for _, r := range results {
		if v := f(r); !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return values
}

// only returns the results that meet a condition.
func only(results []result, keep func(result) bool) []result {
	return slices.DeleteFunc(slices.Clone(results), func(r result) bool { return !keep(r) })
}
