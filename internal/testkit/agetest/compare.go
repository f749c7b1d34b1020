package agetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// rules says by how much a measure may exceed its young peak without counting as growth.
var rules = [measures]struct {
	name     string
	absolute int64
	percent  int64
}{
	heap:       {"heap", 96 << 10, 5},
	goroutines: {"goroutines", 4, 10},
	openFiles:  {"open files", 2, 0},
	disk:       {"disk", 64 << 10, 10},
	encoded:    {"encoded values", 64, 10},
	allocated:  {"allocated for each operation", 1 << 10, 50},
	sent:       {"sent for each operation", 64, 25},
}

// A Growth has round figures, so a measure may exceed them by a quarter. Encoded sizes are exact, so
// a figure for them also fails if it is three times too high.
const (
	aboveFigure = 1.25
	belowFigure = 3
)

// peakOf returns the highest value of each measure, with the highest age.
func peakOf(samples []sample) (peak sample) {
	for _, s := range samples {
		peak.age = max(peak.age, s.age)
		for m, value := range s.values {
			peak.values[m] = max(peak.values[m], value)
		}
	}
	return peak
}

type comparison struct {
	young   sample
	old     []sample
	allowed Growth
	cycle   [measures]int64
}

// limit returns the highest value that a measure may have at an age.
func (c comparison) limit(m measure, age int) int64 {
	young := c.young.values[m]
	if c.allowed.RisingCost && (m == allocated || m == sent) {
		young = young * int64(age) / int64(c.young.age)
	}
	limit := young + young*rules[m].percent/100 + rules[m].absolute + c.cycle[m]
	return limit + int64(aboveFigure*c.allowed.perEvent(m)*float64(age-c.young.age))
}

func (c comparison) oldest() sample { return c.old[len(c.old)-1] }

func (c comparison) growthPerEvent(m measure) float64 {
	return float64(c.oldest().values[m]-c.young.values[m]) / float64(c.oldest().age-c.young.age)
}

func (c comparison) check() error {
	var failures []error
	for m := range measures {
		if !slices.ContainsFunc(c.old, func(s sample) bool { return s.values[m] <= c.limit(m, s.age) }) {
			failures = append(failures, fmt.Errorf("%s: %d has become %d, which is %.2f for each event, but Grows allows %.0f",
				rules[m].name, c.young.values[m], c.oldest().values[m], c.growthPerEvent(m), c.allowed.perEvent(m)))
		}
	}
	stated, measured := c.allowed.Encoded, c.growthPerEvent(encoded)
	if c.oldest().values[encoded] > 0 && stated > 0 && stated > belowFigure*measured {
		failures = append(failures, fmt.Errorf("encoded values grow by only %.1f for each event, but Grows says %.0f", measured, stated))
	}
	return errors.Join(failures...)
}

// String returns a table of all measures.
func (c comparison) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%-30s %11d %11d %11s %11s", "age", c.young.age, c.oldest().age, "limit", "each event")
	for m := range measures {
		if young, old := c.young.values[m], c.oldest().values[m]; young != 0 || old != 0 {
			fmt.Fprintf(&b, "\n%-30s %11d %11d %11d %11.1f", rules[m].name, young, old, c.limit(m, c.oldest().age), c.growthPerEvent(m))
		}
	}
	return b.String()
}
