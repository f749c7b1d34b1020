package table

import (
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
)

// Small commits leave an array with room for many more. Large ones then pass through it.
func TestHistoryFreesWhatItDropsAndKeepsTheRest(t *testing.T) {
	h := history{commits: make([]commit, 0, 1000)}
	value := strings.Repeat("v", 1<<20-rowOverhead)
	var rows []weak.Pointer[row]
	for i := range 200 {
		changes := []row{{value: value}}
		rows = append(rows, weak.Make(&changes[0]))
		h.remember(commit{changes: changes})
		require.Len(t, h.commits, min(i+1, 16))
	}
	runtime.GC()
	alive := 0
	for _, r := range rows {
		if r.Value() != nil {
			alive++
		}
	}
	require.LessOrEqual(t, alive, 32)
	runtime.KeepAlive(h)
}
