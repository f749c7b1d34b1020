// Package extremes is for tests. It tries each numeric field of a configuration with the smallest
// and the largest value that is accepted. It finds the fields by reflection and their bounds by
// bisection, so a new field is tried without being listed.
package extremes

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

// A Subject is a configuration and the job that is done with it.
type Subject[C any] struct {
	// Bases are valid configurations, in which one field at a time is changed. The default is the
	// zero value. Use several if fields exclude each other.
	Bases []C
	// Accepts reports whether a configuration is valid. It is called often.
	Accepts func(config C) bool
	// Work does an ordinary job, and returns how many of its steps were allowed. It fails the test
	// for a result that is wrong with any configuration.
	Work func(t *testing.T, config C) (allowed int)
	// NotLimits names the fields for which a higher value may allow less, such as "Interval". All
	// other fields are limits.
	NotLimits []string
}

// Fields returns the names of the fields that Try changes. Those of a nested struct have the form
// "Ejection.For".
func (s Subject[C]) Fields() (names []string) {
	for _, base := range s.bases() {
		for _, f := range fieldsOf(reflect.ValueOf(base)) {
			names = append(names, f.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Types returns C and the nested types whose fields Try changes.
func (s Subject[C]) Types() []reflect.Type {
	types := []reflect.Type{reflect.TypeFor[C]()}
	for _, base := range s.bases() {
		for _, f := range fieldsOf(reflect.ValueOf(base)) {
			if !slices.Contains(types, f.owner) {
				types = append(types, f.owner)
			}
		}
	}
	return types
}

func (s Subject[C]) bases() []C {
	if len(s.Bases) == 0 {
		return make([]C, 1)
	}
	return s.Bases
}

// Try does the job with the extreme values of each field, and then with all limits lifted together.
// It fails the test if a higher limit allows less.
func (s Subject[C]) Try(t *testing.T) {
	fields := s.Fields()
	for _, name := range s.NotLimits {
		if !slices.Contains(fields, name) {
			t.Errorf("NotLimits has %s, which is no numeric field", name)
		}
	}
	tried := map[string]bool{}
	for _, base := range s.bases() {
		usual := s.work(t, "base", base)
		if usual == 0 {
			t.Fatal("the job does nothing with the base configuration")
		}
		for _, f := range fieldsOf(reflect.ValueOf(base)) {
			if !tried[f.name] {
				tried[f.name] = s.tryField(t, base, f, usual)
			}
		}
		if allowed := s.work(t, "lifted", s.liftAll(base)); allowed < usual {
			t.Errorf("all limits lifted: %d steps are allowed, and %d with the base", allowed, usual)
		}
	}
	for _, name := range fields {
		if !tried[name] {
			t.Errorf("no base accepts a value of %s", name)
		}
	}
}

// tryField returns false if base accepts no positive value of the field.
func (s Subject[C]) tryField(t *testing.T, base C, f field, usual int) bool {
	smallest, largest, ok := s.bounds(base, f)
	if !ok {
		return false
	}
	work := func(value reflect.Value) int {
		return s.work(t, fmt.Sprintf("%s=%v", f.name, value), with(base, f, value))
	}
	for _, value := range f.oddValues() {
		if s.Accepts(with(base, f, value)) {
			work(value)
		}
	}
	isLimit := !slices.Contains(s.NotLimits, f.name)
	if allowed := work(f.valueAt(smallest)); isLimit && allowed > usual {
		t.Errorf("%s=%v allows %d steps, and the base only %d", f.name, f.valueAt(smallest), allowed, usual)
	}
	for _, rank := range f.highRanks(largest) {
		if !isLimit && !s.Accepts(with(base, f, f.valueAt(rank))) {
			continue // only a limit must accept all values between its bounds
		}
		if allowed := work(f.valueAt(rank)); isLimit && allowed < usual {
			t.Errorf("%s=%v allows %d steps, and the base %d", f.name, f.valueAt(rank), allowed, usual)
		}
	}
	return true
}

func (s Subject[C]) work(t *testing.T, name string, config C) (allowed int) {
	t.Run(name, func(t *testing.T) { allowed = s.Work(t, config) })
	return allowed
}

// liftAll gives each limit its largest value. It passes the fields twice, because one limit may be
// the bound of another.
func (s Subject[C]) liftAll(config C) C {
	fields := fieldsOf(reflect.ValueOf(config))
	for _, f := range slices.Concat(fields, fields) {
		if slices.Contains(s.NotLimits, f.name) {
			continue
		}
		if accepted, ok := s.anyRank(config, f); ok {
			config = with(config, f, f.valueAt(s.edge(config, f, accepted, f.topRank())))
		}
	}
	return config
}

// bounds returns the ranks of the smallest and the largest positive value that is accepted.
func (s Subject[C]) bounds(base C, f field) (smallest, largest uint64, ok bool) {
	accepted, ok := s.anyRank(base, f)
	if !ok {
		return 0, 0, false
	}
	return s.edge(base, f, accepted, 1), s.edge(base, f, accepted, f.topRank()), true
}

// anyRank returns the rank of some positive value that is accepted.
func (s Subject[C]) anyRank(base C, f field) (rank uint64, ok bool) {
	for _, rank := range f.likelyRanks() {
		if s.Accepts(with(base, f, f.valueAt(rank))) {
			return rank, true
		}
	}
	return 0, false
}

// edge returns the last accepted rank on the way from an accepted one to end.
func (s Subject[C]) edge(base C, f field, accepted, end uint64) uint64 {
	if s.Accepts(with(base, f, f.valueAt(end))) {
		return end
	}
	for refused := end; ; {
		low, high := min(accepted, refused), max(accepted, refused)
		middle := low + (high-low)/2
		switch {
		case middle == low:
			return accepted
		case s.Accepts(with(base, f, f.valueAt(middle))):
			accepted = middle
		default:
			refused = middle
		}
	}
}
