package main

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
)

const ours = "parley"

// withMark stands before a setting in the titles of its column and of its lead.
const withMark = " with "

// writeTables prints a table for each benchmark, with a row for each parameter and
// unit, and a column for each implementation. Ours is the first column, and the weaker ones are the
// last. A benchmark without ours has no table. The notes stand above the tables of their names.
func writeTables(w io.Writer, results []result, notes map[string]string) {
	for _, name := range unique(results, func(r result) string { return r.name }) {
		table := only(results, func(r result) bool { return r.name == name })
		writeTable(w, name, notes[name], table)
	}
}

func writeTable(w io.Writer, name, note string, table []result) {
	columns := unique(table, func(r result) column { return r.column })
	slices.SortStableFunc(columns, func(a, b column) int { return a.rank() - b.rank() })
	if columns[0].impl != ours {
		return
	}
	fmt.Fprintf(w, "\n## %s\n\n", name)
	if note != "" {
		fmt.Fprintln(w, note)
	}
	fmt.Fprint(w, "| | unit |")
	for _, c := range columns {
		fmt.Fprintf(w, " %s |", c.title())
	}
	leading := withLead(columns)
	for _, c := range leading {
		fmt.Fprintf(w, " lead%s |", c.setting())
	}
	fmt.Fprintf(w, "\n|---|---|%s\n", strings.Repeat("---:|", len(columns)+len(leading)))
	for _, params := range unique(table, func(r result) string { return r.params }) {
		results := only(table, func(r result) bool { return r.params == params })
		for _, unit := range unitsOf(results) {
			row{params, unit, results}.write(w, columns)
		}
	}
}

// withLead returns the columns that get a lead: our default, and each of our settings.
func withLead(columns []column) []column {
	return slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return c.impl != ours || c.isWeaker() })
}

func (c column) isWeaker() bool { return c.without != "" }

// isPeer reports whether the column counts for the lead. Our own variants do not.
func (c column) isPeer() bool { return !c.isWeaker() && !strings.HasPrefix(c.impl, ours) }

func (c column) rank() int {
	switch {
	case c.isWeaker():
		return 2
	case c.impl == ours:
		return 0
	}
	return 1
}

func (c column) title() string {
	if c.isWeaker() {
		return fmt.Sprintf("*%s, without %s*", c.impl, c.without)
	}
	return c.impl + c.setting()
}

// setting returns the end of a title, or nothing for a default.
func (c column) setting() string {
	if c.with == "" {
		return ""
	}
	return withMark + c.with
}

// unitsOf lists the units that have a row. If a rate was measured, these are the rates, the memory,
// the failures and the 99th percentile. Otherwise they are all but those of allocations.
func unitsOf(results []result) []string {
	var units []string
	for _, r := range results {
		units = slices.AppendSeq(units, maps.Keys(r.values))
	}
	slices.Sort(units)
	units = slices.Compact(units)
	rates := slices.DeleteFunc(slices.Clone(units), func(unit string) bool { return !isRate(unit) })
	if len(rates) == 0 {
		return slices.DeleteFunc(units, func(unit string) bool { return unit == "B/op" || unit == "allocs/op" })
	}
	others := slices.DeleteFunc(units, func(unit string) bool {
		return unit != p99 && unit != failedCalls && !strings.HasPrefix(unit, "MiB-")
	})
	return append(rates, others...)
}

// A row shows one unit of the results that have the same parameters.
type row struct {
	params, unit string
	results      []result
}

func (r row) write(w io.Writer, columns []column) {
	label, _ := presentation(r.unit)
	fmt.Fprintf(w, "| %s | %s |", strings.ReplaceAll(r.params, "/", ", "), label)
	for _, c := range columns {
		fmt.Fprintf(w, "%s |", r.cell(c))
	}
	for _, c := range withLead(columns) {
		fmt.Fprintf(w, " %s |", r.lead(c))
	}
	fmt.Fprintln(w)
}

// cell returns the text of a column behind a space, or nothing if it was not measured.
func (r row) cell(c column) string {
	values := r.values(c, r.unit)
	if len(values) == 0 {
		return ""
	}
	_, format := presentation(r.unit)
	text := format(median(values))
	if !c.isWeaker() && median(values) == median(r.best(func(c column) bool { return !c.isWeaker() })) {
		text = "**" + text + "**"
	}
	if microseconds := r.values(c, processorTime); isRate(r.unit) && len(microseconds) > 0 {
		text += " (" + duration(median(microseconds)*1e3) + ")"
	}
	return " " + text
}

// values returns the runs of a column.
func (r row) values(c column, unit string) []float64 {
	for _, result := range r.results {
		if result.column == c {
			return result.values[unit]
		}
	}
	return nil
}

// best returns the runs of the column with the best median, among those that count.
func (r row) best(counts func(column) bool) (best []float64) {
	for _, result := range r.results {
		values := result.values[r.unit]
		if len(values) > 0 && counts(result.column) && (best == nil || r.cost(values) < r.cost(best)) {
			best = values
		}
	}
	return best
}

// cost is lower for a better median.
func (r row) cost(values []float64) float64 {
	switch {
	case moreIsBetter(r.unit):
		return -median(values)
	case oneIsBest(r.unit):
		return math.Abs(median(values) - 1)
	}
	return median(values)
}

// lead returns the text for the lead of one of our columns.
func (r row) lead(c column) string {
	us, peer := r.values(c, r.unit), r.best(column.isPeer)
	switch {
	case oneIsBest(r.unit):
		return ""
	case moreIsBetter(r.unit):
		return describeLead(us, peer)
	}
	return describeLead(peer, us)
}
