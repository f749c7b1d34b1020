package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/parley-go/parley/verify/behaviour/internal/report"
)

// shownFindings is the number of situations that are printed for each measure.
const shownFindings = 3

// A verdict is the result for one family.
type verdict struct {
	compared int
	skipped  []report.Result // situations that crash on the old tree
	crashes  []report.Result // situations that have crashed only on the new tree, in the first round
	losses   []loss
	gains    []string
	traded   map[*trade]map[int]bool // the seeds of the suspects that each trade covers
}

// A loss is a measure that is clearly worse.
type loss struct {
	measure  string
	findings []finding
	repeats  tally // set if the loss shows in only some rounds
}

// A finding has the range of a measure on each side, in the rounds of one situation.
type finding struct {
	measure  string
	first    pair
	was, now interval
}

type interval struct{ low, high float64 }

func (i interval) with(value float64) interval {
	return interval{min(i.low, value), max(i.high, value)}
}

func (i interval) String() string {
	if math.Round(i.low) == math.Round(i.high) {
		return fmt.Sprintf("%.0f", i.low)
	}
	return fmt.Sprintf("%.0f to %.0f", i.low, i.high)
}

func newFinding(measure string, first pair) finding {
	was, now := first.values(measure)
	return finding{measure: measure, first: first, was: interval{was, was}, now: interval{now, now}}
}

func (f *finding) add(p pair) {
	was, now := p.values(f.measure)
	f.was = f.was.with(was)
	f.now = f.now.with(now)
}

func (f finding) isSteady() bool { return isWorse(f.measure, f.was.high, f.now.low) }

// growth orders the findings of a measure.
func (f finding) growth() float64 {
	_, amount := tolerance(f.measure)
	return (f.now.low + f.now.high) / (math.Abs(f.was.low+f.was.high) + amount + 1)
}

func (f finding) print(w io.Writer) {
	fmt.Fprintf(w, "    seed %d: was %v, is %v: %s\n", f.first.was.Seed, f.was, f.now, f.first.was.Situation)
	var gains []string
	for _, measure := range measuresOf([]pair{f.first}) {
		was, now := f.first.values(measure)
		if isWorse(measure, now, was) {
			gains = append(gains, fmt.Sprintf("%s %.0f to %.0f", measure, was, now))
		}
	}
	if len(gains) > 0 {
		fmt.Fprintln(w, "      but better:", strings.Join(gains, ", "))
	}
}

func (l loss) print(w io.Writer, showAll bool) {
	if l.repeats == (tally{}) {
		fmt.Fprintf(w, "  WORSE: %s in %d\n", l.measure, len(l.findings))
	} else {
		fmt.Fprintf(w, "  WORSE: %s in some rounds: %d repeats are worse, and %d are better\n", l.measure, l.repeats.worse, l.repeats.better)
	}
	findings := slices.Clone(l.findings)
	slices.SortStableFunc(findings, func(a, b finding) int { return cmp.Compare(b.growth(), a.growth()) })
	if !showAll {
		findings = findings[:min(len(findings), shownFindings)]
	}
	for _, f := range findings {
		f.print(w)
	}
}

func (v *verdict) addTraded(t *trade, seed int) {
	if v.traded[t] == nil {
		v.traded[t] = map[int]bool{}
	}
	v.traded[t][seed] = true
}

func (v *verdict) print(w io.Writer, showAll bool) {
	for _, r := range v.skipped {
		fmt.Fprintf(w, "  not compared: seed %d crashes on the old tree: %s\n", r.Seed, r.Situation)
	}
	for _, r := range v.crashes {
		fmt.Fprintf(w, "  seed %d has crashed on the new tree: %s\n", r.Seed, r.Situation)
	}
	for _, l := range v.losses {
		l.print(w, showAll)
	}
	byPlace := func(a, b *trade) int { return cmp.Compare(a.place, b.place) }
	for _, t := range slices.SortedFunc(maps.Keys(v.traded), byPlace) {
		fmt.Fprintf(w, "  accepted in %d: %s; the gain: %s\n", len(v.traded[t]), t.name, t.gain)
	}
	if len(v.gains) > 0 {
		fmt.Fprintln(w, "  better:", strings.Join(v.gains, ", "))
	}
}

// A summary counts the situations of all families.
type summary struct {
	compared int
	worse    int // in every round
	traded   int // in the first round
	unsteady int // the measures that are worse in some rounds
}

func (s *summary) add(v *verdict) {
	worse := map[int]bool{}
	for _, l := range v.losses {
		if l.repeats != (tally{}) {
			s.unsteady++
			continue
		}
		for _, f := range l.findings {
			worse[f.first.was.Seed] = true
		}
	}
	traded := map[int]bool{}
	for _, seeds := range v.traded {
		maps.Copy(traded, seeds)
	}
	s.compared += v.compared
	s.worse += len(worse)
	s.traded += len(traded)
}

func (s summary) hasLosses() bool { return s.worse > 0 || s.unsteady > 0 }

func (s summary) print(w io.Writer, commit string) {
	if s.worse > 0 {
		fmt.Fprintf(w, "At most %d situations are counted for each measure of a family.\n", maxFindings)
	}
	fmt.Fprintf(w, "clearly worse than in %s: %d of %d situations, and %d measures in some rounds; accepted trades cover %d situations\n",
		commit, s.worse, s.compared, s.unsteady, s.traded)
}
