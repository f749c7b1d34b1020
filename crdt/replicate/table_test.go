package replicate

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each letter is a part, and a compaction joins them.
func TestCompactionKeepsWhatHappenedMeanwhile(t *testing.T) {
	add := func(values *table, generation uint64, parts string) {
		for _, part := range []byte(parts) {
			values.add("x", generation, []byte{part})
		}
	}
	compact := func(v value) value { return v.compactedTo(bytes.Join(v.parts, nil)) }
	for want, meanwhile := range map[string]func(*table){
		"ab":     func(*table) {},
		"ab c d": func(values *table) { add(values, 0, "cd") },
		"c d e":  func(values *table) { add(values, 1, "cde") },
		"abc": func(values *table) {
			add(values, 0, "c")
			values.putCompacted(compact(values.get("x")))
		},
	} {
		values := &table{byName: map[string]*value{}}
		add(values, 0, "ab")
		compacted := compact(values.get("x"))
		meanwhile(values)
		values.putCompacted(compacted)
		require.Equal(t, want, string(bytes.Join(values.get("x").parts, []byte(" "))))
	}
}

func TestWithinListsEveryNameOfARangeInOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	anyName := func() string { return fmt.Sprintf("%016x", random.Uint64()) }
	tab := table{byName: map[string]*value{}}
	var names []string
	for range 60 {
		for range random.IntN(400) {
			name := anyName()
			tab.put(value{name: name})
			names = append(names, name)
		}
		slices.Sort(names)
		first := random.IntN(len(names) - 1)
		last := min(first+1+random.IntN(2*namesPerRange), len(names)-1)
		var got []string
		for _, v := range tab.within(nameRange{after: names[first], through: names[last]}) {
			got = append(got, v.name)
		}
		require.Equal(t, names[first+1:last+1], got)
		require.LessOrEqual(t, len(tab.unsorted), maxMergedAside)
	}
	require.Len(t, tab.within(nameRange{}), len(names))
}
