package crdt_test

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/vclock"
)

type mapOfRegisters = crdt.ORMap[string, *crdt.LWWRegister[string]]

var newMapOfRegisters = crdt.NewORMap[string, *crdt.LWWRegister[string]]

func setRegister(m *mapOfRegisters, key string, stamp vclock.Stamp, value string) (delta *mapOfRegisters) {
	return m.Update(key, func(r *crdt.LWWRegister[string]) { r.Set(stamp, value) })
}

// In the model, a write replaces the writes that its replica knows, as a removal does. Of the writes
// that remain, the one with the highest timestamp and name is shown.
func TestORMapOfRegistersAgainstModel(t *testing.T) {
	latest := func(h *history, known opSet, key string) (winner operation, found bool) {
		for _, i := range h.inEffect(known, key) {
			o := h.operations[i]
			if o.kind == "set" && (!found || o.stamp > winner.stamp || o.stamp == winner.stamp && o.replica > winner.replica) {
				winner, found = o, true
			}
		}
		return winner, found
	}
	keys := []string{"x", "y"}
	modelTest[*mapOfRegisters]{
		newState: newMapOfRegisters,
		change: func(h *history, m *mapOfRegisters, o *operation, known opSet) *mapOfRegisters {
			o.path = keys[h.random.IntN(len(keys))]
			for _, i := range h.inEffect(known, o.path) {
				if h.operations[i].kind == "set" {
					o.replaces = append(o.replaces, i)
				}
			}
			if h.random.IntN(4) == 0 {
				o.kind = "remove"
				return m.Remove(o.path)
			}
			stamp := vclock.Stamp(h.random.IntN(1000))
			o.kind, o.stamp = "set", stamp
			if last, found := latest(h, known, o.path); found {
				o.stamp = max(stamp, last.stamp+1)
			}
			return setRegister(m, o.path, stamp, fmt.Sprint(o.stamp, o.replica))
		},
		show: func(m *mapOfRegisters) (text string) {
			for _, key := range keys {
				if r, found := m.Get(key); found {
					text += fmt.Sprintln(key, firstOf(r.Get()))
				}
			}
			return text
		},
		want: func(h *history, known opSet) (text string) {
			for _, key := range keys {
				if o, found := latest(h, known, key); found {
					text += fmt.Sprintln(key, o.stamp, o.replica)
				}
			}
			return text
		},
	}.run(t)
}

func TestRegisterInMapKeepsNoReplacedValues(t *testing.T) {
	const cycles, size, bytesForEachID = 100, 1000, 25
	saved := encode(t, newMapOfRegisters("web-1"))
	for i := range cycles {
		m := newMapOfRegisters("web-1")
		require.NoError(t, m.UnmarshalBinary(saved))
		setRegister(m, "k", vclock.Stamp(i), "token"+strings.Repeat("x", size))
		saved = encode(t, m)
	}
	require.Equal(t, 1, strings.Count(string(saved), "token"))
	require.Less(t, len(saved), size+cycles*bytesForEachID)
}

func TestReplacedValueDoesNotReturnAfterARemoval(t *testing.T) {
	a, b, c := newMapOfRegisters("a"), newMapOfRegisters("b"), newMapOfRegisters("c")
	first := setRegister(a, "k", 1, "first")
	b.Merge(first)
	c.Merge(setRegister(b, "k", 2, "second"))
	b.Merge(c.Remove("k"))
	c.Merge(first)
	require.False(t, b.Contains("k"))
	require.False(t, c.Contains("k"))
}

func TestPruneRemovesTheNameOfAReplacedWrite(t *testing.T) {
	gone, m := newMapOfRegisters("gone"), newMapOfRegisters("a")
	m.Merge(setRegister(gone, "k", 1, "first"))
	setRegister(m, "k", 2, "second")
	require.Equal(t, 1, m.Prune(func(replica string) bool { return replica == "a" }))
	require.JSONEq(t, `{"k":"second"}`, m.String())
}

// Release 14 has loaded this state 20 times, and has set x and y to "old-1" up to "old-20".
func TestGrownRegistersOfRelease14ShrinkWithTheNextWrite(t *testing.T) {
	text, err := os.ReadFile("testdata/release14/registers.txt")
	require.NoError(t, err)
	grown, err := hex.DecodeString(strings.TrimSpace(string(text)))
	require.NoError(t, err)
	m, peer := newMapOfRegisters("a"), newMapOfRegisters("b")
	require.NoError(t, m.UnmarshalBinary(grown))
	require.NoError(t, peer.UnmarshalBinary(grown))
	require.JSONEq(t, `{"x":"old-20","y":"old-20"}`, m.String())
	require.Equal(t, grown, encode(t, m))
	for i, key := range []string{"x", "y"} {
		peer.Merge(setRegister(m, key, 1, "new"))
		require.Equal(t, 20*(1-i), strings.Count(string(encode(t, m)), "old-"))
		require.Equal(t, encode(t, m), encode(t, peer))
	}
	require.JSONEq(t, `{"x":"new","y":"new"}`, m.String())
}

// A replica must not drop its change because that of another includes it. The other may be removed alone.
func TestChangeThatAnotherIncludesSurvivesItsRemoval(t *testing.T) {
	type tags = *crdt.GSet[string]
	a, b := crdt.NewORMap[string, tags]("a"), crdt.NewORMap[string, tags]("b")
	a.Update("k", func(s tags) { s.Add("x") })
	a.Merge(b.Update("k", func(s tags) { s.Add("x") }))
	a.Update("k", func(s tags) { s.Add("y") })
	a.Merge(b.Remove("k"))
	require.JSONEq(t, `{"k":["x","y"]}`, a.String())
}

func TestBeatenWriteInANestedLWWMapSurvivesTheRemovalOfTheWinner(t *testing.T) {
	type fields = *crdt.LWWMap[string, string]
	a, b := crdt.NewORMap[string, fields]("a"), crdt.NewORMap[string, fields]("b")
	a.Update("k", func(f fields) { f.Set(1, "x", "concurrent") })
	a.Merge(b.Update("k", func(f fields) { f.Set(2, "x", "winner") }))
	a.Update("k", func(f fields) { f.Set(3, "y", "other") })
	a.Merge(b.Remove("k"))
	require.JSONEq(t, `{"k":{"x":"concurrent","y":"other"}}`, a.String())
}
