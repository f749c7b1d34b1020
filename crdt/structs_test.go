package crdt_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
)

func ExampleLWWRegister_struct() {
	type Address struct {
		City  string
		Lines []string
	}
	home := crdt.NewLWWRegister[Address]("web-1")
	home.Set(1, Address{City: "Oslo", Lines: []string{"Storgata 1"}})
	saved, _ := home.MarshalBinary()

	loaded := crdt.NewLWWRegister[Address]("web-2")
	fmt.Println(loaded.UnmarshalBinary(saved))
	fmt.Println(loaded.Get())
	// Output:
	// <nil>
	// {Oslo [Storgata 1]} true
}

func TestStructsAsElements(t *testing.T) {
	type seat struct {
		Row   string
		Place [2]float64
	}
	roundTrip(t, seat{}, seat{"a", [2]float64{math.Copysign(0, -1), 1}}, seat{Row: "\xff"})
	roundTrip(t, [16]byte{1}, [16]byte{})
}

type onlyEncodes struct{ X int }

func (onlyEncodes) MarshalBinary() ([]byte, error) { return nil, nil }

func TestWhatCannotBeSavedWorksInMemory(t *testing.T) {
	type private struct{ x int }
	bad := private{1}
	for name, state := range map[string]anyState{
		"GSet":                  new(crdt.GSet[private]).Add(bad),
		"TwoPhaseSet":           new(crdt.TwoPhaseSet[private]).Add(bad),
		"TwoPhaseSet, Remove":   new(crdt.TwoPhaseSet[private]).Remove(bad),
		"LWWSet":                new(crdt.LWWSet[private]).Add(1, bad),
		"ORSet":                 crdt.NewORSet[private]("a").Add(bad),
		"RWSet":                 crdt.NewRWSet[private]("a").Remove(bad),
		"LWWMap, key":           crdt.NewLWWMap[private, int]("a").Set(1, bad, 1),
		"LWWMap, value":         crdt.NewLWWMap[int, private]("a").Set(1, 1, bad),
		"LWWRegister":           crdt.NewLWWRegister[private]("a").Set(1, bad),
		"MVRegister":            crdt.NewMVRegister[private]("a").Set(bad),
		"ORMap":                 crdt.NewORMap[private, *crdt.GCounter]("a").Update(bad, func(c *crdt.GCounter) { c.Add(1) }),
		"pointer":               new(crdt.GSet[*point]).Add(&point{1, 2}),
		"value without decoder": crdt.NewMVRegister[onlyEncodes]("a").Set(onlyEncodes{1}),
		"time with a zone":      crdt.NewORSet[time.Time]("a").Add(time.Now().In(time.FixedZone("there", 3600))),
		"monotonic time":        crdt.NewORSet[time.Time]("a").Add(time.Now()),
	} {
		_, err := state.AppendBinary(nil)
		require.ErrorIs(t, err, crdt.ErrUnsupported, name)
		_, err = state.MarshalJSON()
		require.ErrorIs(t, err, crdt.ErrUnsupported, name)
	}
	_, err := crdt.NewLWWMap[string, point]("a").Set(1, "k", point{X: 0xff}).MarshalBinary()
	require.ErrorIs(t, err, errPoint)
	require.ErrorIs(t, new(crdt.GSet[point]).UnmarshalBinary([]byte("\x01\x08\x01\x01x")), errPoint)
	require.ErrorIs(t, new(crdt.GSet[chan int]).UnmarshalBinary([]byte("\x01\x08\x01\x01x")), crdt.ErrUnsupported)

	a, b := crdt.NewLWWRegister[private]("same"), crdt.NewLWWRegister[private]("same")
	fromA, fromB := a.Set(1, private{1}), b.Set(1, private{2})
	require.NotEqual(t, a.Merge(fromB), b.Merge(fromA), "exactly one write wins a tie")
}

// A set could never find or remove such an element.
func TestNaNIsNoElement(t *testing.T) {
	set := crdt.NewORSet[float64]("a")
	require.Panics(t, func() { set.Add(1, math.NaN()) })
	require.Zero(t, set.Len(), "nothing is added, because there is no delta for it")
}
