package crdt_test

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/vclock"
)

// anyState is a state of any type.
type anyState interface {
	encoding.BinaryAppender
	encoding.BinaryUnmarshaler
	json.Marshaler
}

type sample struct {
	name  string
	value anyState
	empty func() anyState
}

func newSample[S interface {
	anyState
	crdt.State[S]
}](name string, value S, empty func() S) sample {
	return sample{name, value, func() anyState { return empty() }}
}

func samples() []sample {
	g := crdt.NewGCounter("b#1")
	g.Add(300)
	g.Merge(crdt.NewGCounter("a#1").Add(1))
	p := crdt.NewPNCounter("a#1")
	p.Add(3)
	p.Merge(crdt.NewPNCounter("b#1").Add(-5))
	bounded := crdt.NewBoundedCounter("a")
	_ = bounded.UnmarshalBinary([]byte("\x01\x03\x01\x01a\x07\x01\x00")) // instead of a random ID
	bounded.Add(10)
	_, _ = bounded.Give("b", 4)
	_, _ = bounded.Take(1)
	lww := crdt.NewLWWRegister[string]("a#1")
	lww.Set(4096, "value")
	mv, mv2 := crdt.NewMVRegister[string]("a#1"), crdt.NewMVRegister[string]("b#1")
	mv.Set("x")
	mv.Merge(mv2.Set("y"))
	ew := crdt.NewEWFlag("a#1")
	ew.Enable()
	dw := crdt.NewDWFlag("a#1")
	dw.Enable()
	dw.Disable()
	gset := new(crdt.GSet[string])
	gset.Add("b", "a", "")
	two := new(crdt.TwoPhaseSet[int])
	two.Add(1)
	two.Remove(-2)
	lset := new(crdt.LWWSet[string])
	lset.Add(2, "in")
	lset.Remove(3, "out")
	set, other := crdt.NewORSet[string]("a#1"), crdt.NewORSet[string]("b#1")
	set.Add("x")
	set.Merge(other.Add("x"))
	set.Add("y")
	set.Remove("y")
	other.Add("lost")
	set.Merge(other.Add("z"))
	rw := crdt.NewRWSet[string]("a#1")
	rw.Add("in")
	rw.Remove("out")
	lmap := crdt.NewLWWMap[string, int]("a#1")
	lmap.Set(1, "one", 1)
	lmap.Set(1, "none", 1)
	lmap.Remove(2, "none")
	m := crdt.NewORMap[string, *crdt.PNCounter]("a#1")
	m.Update("milk", func(c *crdt.PNCounter) { c.Add(2) })
	nested := crdt.NewORMap[int, *mapOfSets]("a#1")
	nested.Update(7, func(in *mapOfSets) { in.Update("k", func(s *stringSet) { s.Add("x") }) })
	gone := nested.Remove(7)
	nested.Update(8, func(in *mapOfSets) { in.Update("k", func(s *stringSet) { s.Add("x") }) })
	return []sample{
		newSample("GCounter", g, func() *crdt.GCounter { return new(crdt.GCounter) }),
		newSample("GCounter, empty", new(crdt.GCounter), func() *crdt.GCounter { return new(crdt.GCounter) }),
		newSample("PNCounter", p, func() *crdt.PNCounter { return new(crdt.PNCounter) }),
		newSample("BoundedCounter", bounded, func() *crdt.BoundedCounter { return new(crdt.BoundedCounter) }),
		newSample("LWWRegister", lww, func() *crdt.LWWRegister[string] { return new(crdt.LWWRegister[string]) }),
		newSample("LWWRegister, empty", new(crdt.LWWRegister[string]), func() *crdt.LWWRegister[string] { return new(crdt.LWWRegister[string]) }),
		newSample("MVRegister", mv, func() *crdt.MVRegister[string] { return new(crdt.MVRegister[string]) }),
		newSample("EWFlag", ew, func() *crdt.EWFlag { return new(crdt.EWFlag) }),
		newSample("DWFlag", dw, func() *crdt.DWFlag { return new(crdt.DWFlag) }),
		newSample("GSet", gset, func() *crdt.GSet[string] { return new(crdt.GSet[string]) }),
		newSample("TwoPhaseSet", two, func() *crdt.TwoPhaseSet[int] { return new(crdt.TwoPhaseSet[int]) }),
		newSample("LWWSet", lset, func() *crdt.LWWSet[string] { return new(crdt.LWWSet[string]) }),
		newSample("ORSet, with a gap", set, func() *stringSet { return new(stringSet) }),
		newSample("ORSet, empty", new(stringSet), func() *stringSet { return new(stringSet) }),
		newSample("ORSet, delta of Add", set.Add("x"), func() *stringSet { return new(stringSet) }),
		newSample("ORSet, delta of Remove", set.Remove("x"), func() *stringSet { return new(stringSet) }),
		newSample("RWSet", rw, func() *crdt.RWSet[string] { return new(crdt.RWSet[string]) }),
		newSample("LWWMap", lmap, func() *crdt.LWWMap[string, int] { return new(crdt.LWWMap[string, int]) }),
		newSample("ORMap of PNCounter", m, func() *crdt.ORMap[string, *crdt.PNCounter] { return new(crdt.ORMap[string, *crdt.PNCounter]) }),
		newSample("ORMap of ORMap of ORSet", nested, func() *crdt.ORMap[int, *mapOfSets] { return new(crdt.ORMap[int, *mapOfSets]) }),
		newSample("ORMap, delta of Remove", gone, func() *crdt.ORMap[int, *mapOfSets] { return new(crdt.ORMap[int, *mapOfSets]) }),
	}
}

func encodeAny(t testing.TB, s anyState) []byte {
	t.Helper()
	b, err := s.AppendBinary([]byte("before"))
	require.NoError(t, err)
	require.Equal(t, "before", string(b[:6]))
	return b[6:]
}

// A change of these encodings makes stored data unreadable.
func TestGoldenEncodings(t *testing.T) {
	want, err := os.ReadFile("testdata/golden.txt")
	require.NoError(t, err)
	var got strings.Builder
	for _, s := range samples() {
		inJSON, err := json.Marshal(s.value)
		require.NoError(t, err)
		fmt.Fprintf(&got, "%s\n\t%+q\n\t%s\n", s.name, encodeAny(t, s.value), inJSON)
	}
	require.Equal(t, string(want), got.String())
}

// The decoders accept only what the encoders write. On an error, the state is unchanged.
func TestDecodersRejectInvalidInput(t *testing.T) {
	for _, s := range samples() {
		good := encodeAny(t, s.value)
		into := s.empty()
		require.NoError(t, into.UnmarshalBinary(good), s.name)
		requireRejected := func(data []byte, what string, at int) {
			want := crdt.ErrCorrupt
			if len(data) > 0 && data[0] > good[0] {
				want = crdt.ErrNewerFormat
			}
			err := into.UnmarshalBinary(data)
			if !errors.Is(err, want) {
				t.Fatalf("%s, %s at %d: %q got %v, want %v", s.name, what, at, data, err, want)
			}
			require.Equal(t, string(good), string(encodeAny(t, into)), "%s must be unchanged", s.name)
		}
		for n := range good {
			isCounterOfRelease1 := good[1] <= 2 && n == len(good)-1
			if !isCounterOfRelease1 {
				requireRejected(good[:n], "truncated", n)
			}
		}
		requireRejected(append(append([]byte{}, good...), 0), "trailing byte", len(good))
		for i := range good {
			for _, flip := range []byte{1, 2, 3, 0x80, 0xff} {
				data := append([]byte{}, good...)
				data[i] ^= flip
				other := s.empty()
				if i < 2 || other.UnmarshalBinary(data) != nil {
					requireRejected(data, "modified byte", i)
					continue
				}
				if encoded := string(encodeAny(t, other)); !isUpgradeOf(s, string(data), encoded) {
					require.Equal(t, string(data), encoded, "%s: the encoder must write what the decoder accepted", s.name)
				}
			}
		}
	}
	for what, data := range map[string]string{
		"elements not sorted":             "\x01\x0b\x00\x01\x01a\x01\x01\x01\x02\x01y\x01\x00\x01\x01x\x01\x00\x02",
		"element without dots":            "\x01\x0b\x00\x01\x01a\x01\x01\x00\x01\x01y\x00",
		"dot not in the context":          "\x01\x0b\x00\x01\x01a\x01\x01\x00\x01\x01y\x01\x00\x02",
		"dot of an unknown replica":       "\x01\x0b\x00\x01\x01a\x01\x01\x00\x01\x01y\x01\x01\x01",
		"dots not sorted":                 "\x01\x0b\x00\x01\x01a\x01\x01\x01\x01\x01y\x02\x00\x02\x00\x01",
		"ranges without a gap":            "\x01\x0b\x00\x01\x01a\x02\x01\x00\x01\x00\x00",
		"replica without a name":          "\x01\x0b\x00\x01\x00\x01\x01\x00\x00",
		"replica without changes":         "\x01\x0b\x00\x01\x01a\x00\x00",
		"more replicas than bytes":        "\x01\x0b\x00\xff\xff\x03",
		"counter too large":               "\x01\x0b\x00\x01\x01a\x01\x01\xff\xff\xff\xff\xff\xff\xff\xff\x7f\x00",
		"number not in its shortest form": "\x01\x0b\x00\x81\x00\x01a\x01\x01\x00\x00",
		"endless number":                  "\x01\x0b\x00\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
	} {
		require.ErrorIs(t, new(stringSet).UnmarshalBinary([]byte(data)), crdt.ErrCorrupt, what)
	}
	require.ErrorIs(t, new(crdt.GSet[int]).UnmarshalBinary([]byte("\x01\x08\x01\x02\x80\x00")), crdt.ErrCorrupt, "element not in its shortest form")
	require.ErrorIs(t, new(crdt.GSet[int8]).UnmarshalBinary([]byte("\x01\x08\x01\x02\x80\x04")), crdt.ErrCorrupt, "element out of range")
	require.ErrorIs(t, new(crdt.TwoPhaseSet[int]).UnmarshalBinary([]byte("\x01\x09\x01\x01\x02\x01\x01\x02")), crdt.ErrCorrupt, "element both added and removed")
	require.ErrorIs(t, new(crdt.GCounter).UnmarshalBinary([]byte("\x01\x01\x01\x01a\x00\x00")), crdt.ErrCorrupt, "replica without a count")
	require.ErrorIs(t, new(crdt.GCounter).UnmarshalBinary([]byte("\x01\x01\x01\x01a\x01\x01\x01a")), crdt.ErrCorrupt, "replica with a count that was combined")
}

// A length in the input must not cause a large allocation if the data is not there.
func TestDecodingAllocations(t *testing.T) {
	for _, s := range samples() {
		head := encodeAny(t, s.value)[:2]
		for _, tail := range []string{"\xff\xff\x03", "\x00\xff\xff\x03", "\x00\x00\xff\xff\xff\xff\x7f", "\x01\x01a\xff\xff\xff\xff\x7f", "\x00\x01\x01a\xff\xff\xff\xff\x7f"} {
			data := append(append([]byte{}, head...), tail...)
			into := s.empty()
			require.LessOrEqual(t, testing.AllocsPerRun(10, func() { _ = into.UnmarshalBinary(data) }), 20.0, "%s %q", s.name, tail)
		}
	}
}

type userID string

// A point encodes itself. It returns an error if X is 0xff.
type point struct{ X, Y byte }

func (p point) MarshalBinary() ([]byte, error) {
	if p.X == 0xff {
		return nil, errPoint
	}
	return []byte{p.X, p.Y}, nil
}

func (p *point) UnmarshalBinary(data []byte) error {
	if len(data) != 2 {
		return errPoint
	}
	p.X, p.Y = data[0], data[1]
	return nil
}

var errPoint = errors.New("invalid point")

func TestElementsOfManyTypes(t *testing.T) {
	roundTrip(t, "a", "", "\x00\xff")
	roundTrip(t, userID("a"), userID(""))
	roundTrip(t, 0, -1, math.MaxInt, math.MinInt)
	roundTrip(t, int64(math.MaxInt64), math.MinInt64)
	roundTrip(t, int8(-128), 127)
	roundTrip(t, uint64(math.MaxUint64), 0)
	roundTrip(t, time.Hour, -time.Second)
	roundTrip(t, true, false)
	roundTrip(t, 1.5, math.Inf(-1))
	roundTrip(t, float32(0.1), -2)
	roundTrip(t, struct{}{})
	roundTrip(t, point{1, 2}, point{0, 0})
	roundTrip(t, vclock.Dot{Node: "a", Counter: 3}, vclock.Dot{})

	bytes, back := crdt.NewMVRegister[[]byte]("a"), new(crdt.MVRegister[[]byte])
	bytes.Set([]byte("value"))
	data := encode(t, bytes)
	require.NoError(t, back.UnmarshalBinary(data))
	clear(data) // the caller may reuse it
	for v := range back.All() {
		require.Equal(t, "value", string(v))
	}
	pointer, back2 := crdt.NewLWWRegister[*point]("a"), new(crdt.LWWRegister[*point])
	pointer.Set(1, &point{1, 2})
	require.NoError(t, back2.UnmarshalBinary(encode(t, pointer)))
	v, _ := back2.Get()
	require.Equal(t, point{1, 2}, *v)
}

// roundTrip encodes and decodes a set of elements.
func roundTrip[E comparable](t *testing.T, elements ...E) {
	t.Helper()
	s, back := crdt.NewORSet[E]("a"), new(crdt.ORSet[E])
	for _, e := range elements {
		s.Add(e)
	}
	data := encode(t, s)
	require.NoError(t, back.UnmarshalBinary(data))
	for _, e := range elements {
		require.True(t, back.Contains(e), "%v", e)
	}
	require.Equal(t, string(data), string(encode(t, back)))
	require.False(t, back.Merge(s))
}

func TestReplicaNamesThatAreTooLong(t *testing.T) {
	long := strings.Repeat("x", crdt.MaxName+1)
	for _, change := range []func(){
		func() { crdt.NewORSet[string](long).Add("x") },
		func() { crdt.NewGCounter(long).Add(1) },
		func() { crdt.NewLWWRegister[string](long).Set(1, "x") },
		func() { crdt.NewLWWMap[string, int](long).Set(1, "x", 1) },
		func() { crdt.NewBoundedCounter(long).Add(1) },
	} {
		require.PanicsWithValue(t, fmt.Sprintf("crdt: replica name has %d bytes, the maximum is %d", crdt.MaxName+1, crdt.MaxName), change)
	}
	set := crdt.NewORSet[string](long[1:])
	set.Add("x")
	require.NoError(t, new(crdt.ORSet[string]).UnmarshalBinary(encode(t, set)), "the longest name, with its ID")
	giver := crdt.NewBoundedCounter("a")
	giver.Add(1)
	_, err := giver.Give(long, 1)
	require.ErrorIs(t, err, crdt.ErrTooLarge)
	require.EqualValues(t, 1, giver.Rights("a"))
}

func TestKeysInJSON(t *testing.T) {
	m := crdt.NewLWWMap[vclock.Dot, userID]("a")
	m.Set(1, vclock.Dot{Node: "n", Counter: 1}, `a"b`)
	require.Equal(t, `{"n=1":"a\"b"}`, m.String())
	n := crdt.NewORMap[int, *crdt.LWWRegister[int]]("a")
	n.Update(-1, func(r *crdt.LWWRegister[int]) { r.Set(1, 5) })
	require.Equal(t, `{"-1":5}`, n.String())
}

// fuzzDecoders checks that the encoders write exactly what the decoders accept. kinds contains
// the second byte of the encodings to test.
func fuzzDecoders(f *testing.F, kinds string) {
	var all []sample
	for _, s := range samples() {
		if data := encodeAny(f, s.value); strings.IndexByte(kinds, data[1]) >= 0 {
			all = append(all, s)
			f.Add(data)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, s := range all {
			into := s.empty()
			if into.UnmarshalBinary(data) != nil {
				continue
			}
			encoded := encodeAny(t, into)
			if !isUpgradeOf(s, string(data), string(encoded)) {
				require.Equal(t, string(data), string(encoded), s.name)
			}
			require.NoError(t, into.UnmarshalBinary(encoded), s.name)
			require.Equal(t, string(encoded), string(encodeAny(t, into)), s.name)
			_, err := json.Marshal(into)
			require.NoError(t, err)
		}
	})
}

func FuzzCounters(f *testing.F)           { fuzzDecoders(f, "\x01\x02\x03") }
func FuzzRegistersAndFlags(f *testing.F)  { fuzzDecoders(f, "\x04\x05\x06\x07") }
func FuzzPlainSetsAndLWWMap(f *testing.F) { fuzzDecoders(f, "\x08\x09\x0a\x0d") }
func FuzzORSetAndRWSet(f *testing.F)      { fuzzDecoders(f, "\x0b\x0c") }
func FuzzORMap(f *testing.F)              { fuzzDecoders(f, "\x0e") }

// Any decoded states can be merged and changed, and the result can be encoded.
func FuzzMergeDecodedStates(f *testing.F) {
	for _, s := range samples() {
		f.Add(encodeAny(f, s.value), encodeAny(f, s.value))
	}
	f.Fuzz(func(t *testing.T, x, y []byte) {
		set := crdt.NewORSet[string]("a")
		mergeDecoded(t, set, new(stringSet), new(stringSet), x, y, func() { set.Add("x"); set.Remove("y"); set.Clear() })
		m := crdt.NewORMap[string, *crdt.PNCounter]("a")
		mergeDecoded(t, m, new(crdt.ORMap[string, *crdt.PNCounter]), new(crdt.ORMap[string, *crdt.PNCounter]), x, y, func() {
			m.Update("milk", func(c *crdt.PNCounter) { c.Add(1) })
			m.Clear()
		})
		n := crdt.NewORMap[int, *mapOfSets]("a")
		mergeDecoded(t, n, new(crdt.ORMap[int, *mapOfSets]), new(crdt.ORMap[int, *mapOfSets]), x, y, func() {
			n.Update(7, func(m *mapOfSets) { m.Update("k", func(s *stringSet) { s.Add("x") }); m.Remove("j") })
			n.Remove(8)
		})
		flag := crdt.NewDWFlag("a")
		mergeDecoded(t, flag, new(crdt.DWFlag), new(crdt.DWFlag), x, y, func() { flag.Enable() })
	})
}

func mergeDecoded[S crdt.State[S]](t *testing.T, state, a, b S, x, y []byte, change func()) {
	if a.UnmarshalBinary(x) != nil || b.UnmarshalBinary(y) != nil {
		return
	}
	state.Merge(a)
	state.Merge(b)
	require.False(t, state.Merge(b))
	require.False(t, state.Merge(a))
	change()
	if _, err := state.AppendBinary(nil); err != nil {
		require.ErrorIs(t, err, crdt.ErrTooLarge, "a received counter was at its maximum")
	}
}
