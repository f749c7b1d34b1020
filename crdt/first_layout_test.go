package crdt_test

import (
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
)

func release1Lines(t *testing.T, file string) []string {
	t.Helper()
	content, err := os.ReadFile("testdata/release1/" + file)
	require.NoError(t, err)
	return strings.Split(strings.TrimSpace(string(content)), "\n")
}

func TestEveryTypeOfRelease1Loads(t *testing.T) {
	all := samples()
	for entry := range slices.Chunk(release1Lines(t, "golden.txt"), 3) {
		name, value := entry[0], strings.TrimSpace(entry[2])
		data, err := strconv.Unquote(strings.TrimSpace(entry[1]))
		require.NoError(t, err)
		state := all[slices.IndexFunc(all, func(s sample) bool { return s.name == name })].empty()
		require.NoError(t, state.UnmarshalBinary([]byte(data)), name)
		require.Equal(t, value, fmt.Sprint(state), name)
	}
}

// Each line has the states of three replicas after a random history. A state is followed by the
// value that release 1 got when it merged the states up to there.
func TestCountersOfRelease1LoadAndMerge(t *testing.T) {
	kinds := map[string]func(*testing.T, []string){
		"GCounter":       mergeOldStates(crdt.NewGCounter),
		"PNCounter":      mergeOldStates(crdt.NewPNCounter),
		"BoundedCounter": mergeOldStates(crdt.NewBoundedCounter),
		"GCounters":      mergeOldStates(crdt.NewORMap[int, *crdt.GCounter]),
		"PNCounters":     mergeOldStates(crdt.NewORMap[int, *crdt.PNCounter]),
	}
	for _, line := range release1Lines(t, "counters.txt") {
		fields := strings.Fields(line)
		kinds[fields[0]](t, fields[1:])
	}
}

func mergeOldStates[S crdt.State[S]](newState func(replica string) S) func(*testing.T, []string) {
	return func(t *testing.T, statesAndValues []string) {
		merged := newState("")
		for pair := range slices.Chunk(statesAndValues, 2) {
			data, err := hex.DecodeString(pair[0])
			require.NoError(t, err)
			state := newState("")
			require.NoError(t, state.UnmarshalBinary(data), pair[0])
			merged.Merge(state)
			require.NoError(t, merged.UnmarshalBinary(encode(t, merged)))
			require.Equal(t, pair[1], fmt.Sprint(merged), statesAndValues)
		}
	}
}

// Release 1 let a counter in a map merge other counters. A dot then holds the counts of several
// replicas, and the count of one replica can be under several dots.
func TestMergedCountersOfRelease1Load(t *testing.T) {
	for _, line := range release1Lines(t, "merged-counters.txt") {
		mergeOldStates(crdt.NewORMap[int, *crdt.PNCounter])(t, strings.Fields(line)[1:])
	}
}

// After a lost delta, release 1 held two totals of one replica, here 2 and 5.
func TestTotalsOfRelease1AreNotAddedUp(t *testing.T) {
	m := crdt.NewORMap[string, *crdt.GCounter]("a")
	require.NoError(t, m.UnmarshalBinary([]byte("\x01\x0e\x00\x01\x01a\x01\x01\x02\x01\x01k\x02"+
		"\x00\x01\x06\x01\x01\x01\x01a\x02"+"\x00\x03\x06\x01\x01\x01\x01a\x05")))
	m.Update("k", func(c *crdt.GCounter) { c.Add(10) })
	require.Equal(t, `{"k":15}`, m.String())
}

// isUpgradeOf reports whether old is a counter of release 1, and upgraded its present encoding.
func isUpgradeOf(s sample, old, upgraded string) bool {
	switch s.name {
	case "GCounter", "GCounter, empty", "PNCounter": // gets an empty list of combined replicas
		return upgraded == old+"\x00"
	case "BoundedCounter": // each part gets the ID 1
		return len(upgraded) > len(old) && strings.ReplaceAll(upgraded, "\x01", "") == strings.ReplaceAll(old, "\x01", "")
	case "ORMap of PNCounter": // holds the length and the header of a counter
		return regexp.MustCompile(`\x03\x01[\x01\x02]\x00|([\x04-\x7f]|[^\x00-\x7f][\x01-\x7f])\x01[\x01\x02]`).MatchString(old)
	}
	return false
}
