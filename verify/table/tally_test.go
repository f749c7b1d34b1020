package table_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A tally counts what the histories have really checked.
type tally map[string]int

// leastCounts is what a seed must have on average. The usual counts are at least twice as high.
var leastCounts = tally{
	"calls of the model":             2000,
	"lookups in an index":            200,
	"of them plain":                  40,
	"of them local":                  40,
	"of them transaction":            80,
	"of them Get":                    30,
	"of them Count":                  30,
	"of them forward from a cursor":  30,
	"of them backward from a cursor": 30,
	"of them with rows":              100,
	"refused duplicates":             50,
	"duplicates without an index":    20,
	"builds":                         2,
	"drops":                          1,
	"writes to half an index":        1,
}

func (c tally) add(more tally) {
	for name, n := range more {
		c[name] += n
	}
}

func (c tally) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, fmt.Sprint(c[name], " ", name))
	}
	return strings.Join(parts, "; ")
}

func (c tally) requireEach(t *testing.T, seeds int) {
	for name, least := range leastCounts {
		assert.GreaterOrEqual(t, c[name], least*seeds, name)
	}
}
