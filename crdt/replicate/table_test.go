package replicate

import (
	"bytes"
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
