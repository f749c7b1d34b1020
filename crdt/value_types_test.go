package crdt_test

// A save may succeed only if the load will. The whole table of types is in internal/binaryvalue. This
// file tries each container with a few of them, because each type takes seconds to compile here.

import (
	"encoding"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/vclock"
)

// A day has a MarshalBinary for another library. It inherits AppendBinary and UnmarshalBinary, which agree.
type day struct{ time.Time }

func (d day) MarshalBinary() ([]byte, error) { return []byte(d.Format(time.DateOnly)), nil }

// An event inherits methods that omit its name.
type event struct {
	time.Time
	Name string
}

// A oneOf carries values of several types. A field that is not set is not encoded.
type oneOf struct {
	Any   any
	Day   day
	Event struct{ event }
	Link  struct{ *url.URL }
}

func TestValueComesBackEqualOrIsRefusedInEachContainer(t *testing.T) {
	date := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for _, row := range []struct {
		name string
		test func(*testing.T)
	}{
		{"any with a string", inEachContainer[any]("dark", crdt.ErrUnsupported)},
		{"any with an int", inEachContainer[any](14, crdt.ErrUnsupported)},
		{"any with a bool", inEachContainer[any](true, crdt.ErrUnsupported)},
		{"any in a field", inEachContainer(oneOf{Any: "dark"}, crdt.ErrUnsupported)},
		{"no field set", inEachContainer(oneOf{}, nil)},
		{"embedded time", inEachContainer(oneOf{Event: struct{ event }{event{Time: date}}}, nil)},
		{"embedded time beside a field", inEachContainer(oneOf{Event: struct{ event }{event{date, "start"}}}, crdt.ErrUnsupported)},
		{"bypassed MarshalBinary", inEachContainer(oneOf{Day: day{date}}, nil)},
		{"embedded pointer", inEachContainer(oneOf{Link: struct{ *url.URL }{&url.URL{Path: "/cart"}}}, crdt.ErrUnsupported)},
	} {
		t.Run(row.name, row.test)
	}
}

// A yearly inherits its encoder, and derives its year at a load.
type yearly struct {
	time.Time
	Year int
}

func (y *yearly) UnmarshalBinary(data []byte) error {
	err := y.Time.UnmarshalBinary(data)
	y.Year = y.Time.Year()
	return err
}

func TestStoredElementWithAnInheritedEncoderLoads(t *testing.T) {
	date := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	stored := encode(t, new(crdt.GSet[time.Time]).Add(date)) // what v0.2.0 has written for a yearly
	var loaded crdt.GSet[yearly]
	require.NoError(t, loaded.UnmarshalBinary(stored))
	require.True(t, loaded.Contains(yearly{date, 2026}))
	_, err := loaded.MarshalBinary()
	require.ErrorIs(t, err, crdt.ErrUnsupported)
}

func TestMapOfAnyIsMergedAndPrinted(t *testing.T) {
	a, b := crdt.NewLWWMap[string, any]("same"), crdt.NewLWWMap[string, any]("same")
	fromA, fromB := a.Set(1, "theme", "dark"), b.Set(1, "theme", "light")
	a.Merge(fromB)
	b.Merge(fromA)
	require.JSONEq(t, `{"theme":"light"}`, fmt.Sprint(a))
	require.JSONEq(t, `{"theme":"light"}`, fmt.Sprint(b))
}

// inEachContainer saves v as a value, an element and a key. Unless saving has to fail, v must come back.
func inEachContainer[V comparable](v V, wantErr error) func(*testing.T) {
	return func(t *testing.T) {
		in := container[V]{t, v, wantErr}
		register, registers := new(crdt.LWWRegister[V]), new(crdt.ORMap[int, *crdt.LWWRegister[V]])
		in.check("LWWRegister", crdt.NewLWWRegister[V]("a").Set(1, v), register, func() V { return firstOf(register.Get()) })
		written := crdt.NewORMap[int, *crdt.LWWRegister[V]]("a").Update(1, func(r *crdt.LWWRegister[V]) { r.Set(1, v) })
		in.check("ORMap of LWWRegister", written, registers, func() V { return firstOf(firstOf(registers.Get(1)).Get()) })
		multi := new(crdt.MVRegister[V])
		in.check("MVRegister", crdt.NewMVRegister[V]("a").Set(v), multi, func() V { return slices.Collect(multi.All())[0] })
		m := new(crdt.LWWMap[int, V])
		in.check("LWWMap", crdt.NewLWWMap[int, V]("a").Set(1, 1, v), m, func() V { return firstOf(m.Get(1)) })
		var saved, loaded vclock.Siblings[V]
		saved.Put("a", vclock.Clock{}, v)
		in.check("Siblings", saved, &loaded, func() V { return firstOf(loaded.Get())[0] })
		g, twoPhase, lww := new(crdt.GSet[V]), new(crdt.TwoPhaseSet[V]), new(crdt.LWWSet[V])
		in.check("GSet", new(crdt.GSet[V]).Add(v), g, func() V { return slices.Collect(g.All())[0] })
		in.check("TwoPhaseSet", new(crdt.TwoPhaseSet[V]).Add(v), twoPhase, func() V { return slices.Collect(twoPhase.All())[0] })
		in.check("LWWSet", new(crdt.LWWSet[V]).Add(1, v), lww, func() V { return slices.Collect(lww.All())[0] })
		or, rw := new(crdt.ORSet[V]), new(crdt.RWSet[V])
		in.check("ORSet", crdt.NewORSet[V]("a").Add(v), or, func() V { return slices.Collect(or.All())[0] })
		in.check("RWSet", crdt.NewRWSet[V]("a").Add(v), rw, func() V { return slices.Collect(rw.All())[0] })
		keys, flags := new(crdt.LWWMap[V, int]), new(crdt.ORMap[V, *crdt.EWFlag])
		in.check("key of LWWMap", crdt.NewLWWMap[V, int]("a").Set(1, v, 1), keys, func() V { return onlyKey(maps.Collect(keys.All())) })
		enabled := crdt.NewORMap[V, *crdt.EWFlag]("a").Update(v, func(f *crdt.EWFlag) { f.Enable() })
		in.check("key of ORMap", enabled, flags, func() V { return onlyKey(maps.Collect(flags.All())) })
	}
}

func firstOf[A, B any](a A, _ B) A { return a }

func onlyKey[K comparable, V any](m map[K]V) K { return slices.Collect(maps.Keys(m))[0] }

// A container checks states that hold one value.
type container[V any] struct {
	t       *testing.T
	value   V
	wantErr error
}

// check saves a state and loads it into another, from which get reads the value.
func (c container[V]) check(name string, saved encoding.BinaryMarshaler, loaded encoding.BinaryUnmarshaler, get func() V) {
	c.t.Run(name, func(t *testing.T) {
		data, err := saved.MarshalBinary()
		require.ErrorIs(t, err, c.wantErr)
		if err == nil {
			require.NoError(t, loaded.UnmarshalBinary(data))
			require.Equal(t, c.value, get())
		}
	})
}
