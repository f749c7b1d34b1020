package crdt_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

// These tests compare every type with a simple model. In the model, a replica is the set of
// the operations that it knows. The expected value is computed from this set.

// An operation is a random change that one replica has made.
type operation struct {
	replica int
	kind    string // such as "add" or "remove"
	path    string // the element, after the keys of the maps around it, separated by /
	n       int64
	stamp   vclock.Stamp
	// replaces lists the operations that this one undoes: those that the replica knew and
	// that were still in effect there.
	replaces []int
}

// A history contains the operations of all replicas.
type history struct {
	random     *rand.Rand
	operations []operation
}

// An opSet is a set of operations, by their index in the history.
type opSet map[int]bool

// inEffect returns the known operations with a path prefix that no known operation replaces.
func (h *history) inEffect(known opSet, prefix string) (list []int) {
	replaced := opSet{}
	for i := range known {
		for _, j := range h.operations[i].replaces {
			replaced[j] = true
		}
	}
	for i := range h.operations {
		if known[i] && !replaced[i] && strings.HasPrefix(h.operations[i].path, prefix) {
			list = append(list, i)
		}
	}
	return list
}

// A modelTest describes how to test one type.
type modelTest[S crdt.State[S]] struct {
	newState func(replica string) S
	// change makes a random change to state and describes it in o.
	change func(h *history, state S, o *operation, known opSet) (delta S)
	// show returns the value of a state as text.
	show func(state S) string
	// want returns what show must return for a replica that knows these operations.
	want func(h *history, known opSet) string
	// Each delta contains all earlier operations of its replica.
	cumulativeDeltas bool
}

type modelReplica[S any] struct {
	name  string
	state S
	known opSet
}

// replicaName returns a name. Every second one has an ID, so that the replica keeps it when it restarts.
func replicaName(i int) string {
	if i%2 == 0 {
		return fmt.Sprintf("r%d", i)
	}
	return fmt.Sprintf("r%d#1", i)
}

func (m modelTest[S]) run(t *testing.T) {
	sim.Seeds(t, 25, m.runSeed)
	for seed := range uint64(2) {
		m.loseEachDelta(t, seed)
	}
}

// runSeed makes a random history. Deltas arrive late, repeatedly, out of order or never.
// Replicas merge full states and restart. After each step, the replica must show what the
// model expects.
func (m modelTest[S]) runSeed(t *testing.T, seed uint64) {
	h := &history{random: rand.New(rand.NewPCG(seed, 7))}
	replicas := make([]*modelReplica[S], 2+h.random.IntN(3))
	for i := range replicas {
		replicas[i] = &modelReplica[S]{replicaName(i), m.newState(replicaName(i)), opSet{}}
	}
	var deltas []S
	var encodedDeltas [][]byte // as they were when they were made
	var pool [][]byte          // all states and deltas, for requireMergeLaws
	for step := range 60 {
		index := h.random.IntN(len(replicas))
		r := replicas[index]
		before := encode(t, r.state)
		switch dice := h.random.IntN(20); {
		case dice < 9: // make a change
			o := operation{replica: index}
			delta := m.change(h, r.state, &o, r.known)
			r.known[len(h.operations)] = true
			h.operations = append(h.operations, o)
			deltas, encodedDeltas = append(deltas, delta), append(encodedDeltas, encode(t, delta))
		case dice < 15 && len(deltas) > 0: // merge any delta, even an old or repeated one
			i := h.random.IntN(len(deltas))
			changed := r.state.Merge(deltas[i])
			require.Equal(t, changed, string(before) != string(encode(t, r.state)), "seed %d step %d: result of Merge", seed, step)
			r.known[i] = true
			for j := range i {
				if m.cumulativeDeltas && h.operations[j].replica == h.operations[i].replica {
					r.known[j] = true
				}
			}
		case dice < 19: // merge a full state, or what this replica lacks
			other := replicas[h.random.IntN(len(replicas))]
			lacking := m.decode(t, before)
			changed := r.state.Merge(other.state)
			require.Equal(t, changed, string(before) != string(encode(t, r.state)), "seed %d step %d: result of Merge", seed, step)
			lacking.Merge(m.decode(t, encode(t, other.state.Since(lacking.Seen()))))
			require.Equal(t, string(encode(t, r.state)), string(encode(t, lacking)), "seed %d step %d: Since", seed, step)
			for i := range other.known {
				r.known[i] = true
			}
		default: // restart from the latest state
			r.state = m.newState(r.name)
			if m.cumulativeDeltas || h.random.IntN(2) == 0 {
				require.NoError(t, r.state.UnmarshalBinary(before))
			} else {
				r.state.Merge(m.decode(t, before))
			}
			require.Equal(t, string(before), string(encode(t, r.state)))
		}
		if got, want := m.show(r.state), m.want(h, r.known); got != want {
			t.Fatalf("seed %d step %d: %s shows %q, want %q\nknown: %+v\nhistory: %+v", seed, step, r.name, got, want, r.known, h.operations)
		}
		pool = append(pool, encode(t, r.state))
		if len(deltas) > 0 {
			pool = append(pool, encode(t, deltas[h.random.IntN(len(deltas))]))
		}
		if e, ok := any(r.state).(interface{ Err() error }); ok {
			require.NoError(t, e.Err(), "seed %d step %d", seed, step)
		}
	}
	m.requireConvergence(t, h, replicas, deltas)
	for i, delta := range deltas {
		require.Equal(t, string(encodedDeltas[i]), string(encode(t, delta)), "later changes must not modify a delta")
	}
	m.requireMergeLaws(t, h, pool)
}

// requireConvergence merges all states, all deltas in random order, and all deltas merged into
// one. The results must be the same.
func (m modelTest[S]) requireConvergence(t *testing.T, h *history, replicas []*modelReplica[S], deltas []S) {
	everything := opSet{}
	for i := range h.operations {
		everything[i] = true
	}
	fromStates, fromDeltas, fromOneDelta := m.newState("x"), m.newState("y"), m.newState("z")
	for _, r := range replicas {
		fromStates.Merge(r.state)
	}
	for _, i := range h.random.Perm(len(deltas)) {
		fromDeltas.Merge(deltas[i])
	}
	if len(deltas) > 0 {
		merged := m.decode(t, encode(t, deltas[0]))
		for _, delta := range deltas {
			merged.Merge(delta)
		}
		fromOneDelta.Merge(m.decode(t, encode(t, merged)))
	}
	require.Equal(t, m.want(h, everything), m.show(fromStates))
	require.Equal(t, string(encode(t, fromStates)), string(encode(t, fromDeltas)), "from all deltas")
	require.Equal(t, string(encode(t, fromStates)), string(encode(t, fromOneDelta)), "from one merged delta")
	for _, r := range replicas {
		r.state.Merge(fromStates)
		require.Equal(t, string(encode(t, fromStates)), string(encode(t, r.state)), "equal states have equal encodings")
	}
}

// requireMergeLaws checks the laws of a lattice with random states and deltas.
func (m modelTest[S]) requireMergeLaws(t *testing.T, h *history, pool [][]byte) {
	pick := func() []byte { return pool[h.random.IntN(len(pool))] }
	merge := func(x, y []byte) []byte {
		s := m.decode(t, x)
		s.Merge(m.decode(t, y))
		return encode(t, s)
	}
	for range 15 {
		a, b, c := pick(), pick(), pick()
		ab := merge(a, b)
		require.Equal(t, string(ab), string(merge(b, a)), "commutative")
		require.Equal(t, string(merge(ab, c)), string(merge(a, merge(b, c))), "associative")
		require.Equal(t, string(a), string(merge(a, a)), "idempotent")
		require.Equal(t, string(ab), string(merge(ab, a)), "merging a again changes nothing")
		require.Equal(t, string(ab), string(merge(b, ab)), "merging b again changes nothing")
	}
}

func encode[S crdt.State[S]](t testing.TB, s S) []byte {
	t.Helper()
	b, err := s.AppendBinary(nil)
	require.NoError(t, err)
	return b
}

func (m modelTest[S]) decode(t testing.TB, data []byte) S {
	t.Helper()
	s := m.newState("")
	require.NoError(t, s.UnmarshalBinary(data))
	return s
}

// element returns one of four elements, so that replicas often change the same one.
func (h *history) element() string { return string(rune('w' + h.random.IntN(4))) }

// joinSorted returns the distinct elements as sorted text.
func joinSorted(elements []string) string {
	slices.Sort(elements)
	return strings.Join(slices.Compact(elements), " ")
}

// addWinsValue returns the elements with an addition in effect.
func addWinsValue(h *history, known opSet) string {
	var list []string
	for _, i := range h.inEffect(known, "") {
		if h.operations[i].kind == "add" {
			list = append(list, h.operations[i].path)
		}
	}
	return joinSorted(list)
}

// removeWinsValue returns the elements with an addition in effect and no removal in effect.
func removeWinsValue(h *history, known opSet) string {
	var added, removed, list []string
	for _, i := range h.inEffect(known, "") {
		if h.operations[i].kind == "add" {
			added = append(added, h.operations[i].path)
		} else {
			removed = append(removed, h.operations[i].path)
		}
	}
	for _, e := range added {
		if !slices.Contains(removed, e) {
			list = append(list, e)
		}
	}
	return joinSorted(list)
}

// chooseAddOrRemove describes a random operation on an element, and reports whether it is an
// addition.
func (h *history) chooseAddOrRemove(o *operation, known opSet, path string) (isAdd bool) {
	o.path, o.kind, o.replaces = path, "add", h.inEffect(known, path)
	if h.random.IntN(5) < 2 {
		o.kind = "remove"
	}
	return o.kind == "add"
}

func TestORSetAgainstModel(t *testing.T) {
	modelTest[*crdt.ORSet[string]]{
		newState: crdt.NewORSet[string],
		change: func(h *history, s *crdt.ORSet[string], o *operation, known opSet) *crdt.ORSet[string] {
			if h.random.IntN(20) == 0 {
				o.kind, o.replaces = "clear", h.inEffect(known, "")
				return s.Clear()
			}
			e := h.element()
			if h.chooseAddOrRemove(o, known, e) {
				return s.Add(e)
			}
			return s.Remove(e)
		},
		show: func(s *crdt.ORSet[string]) string {
			list := slices.Collect(s.All())
			for _, e := range list {
				if !s.Contains(e) || len(list) != s.Len() {
					return "All, Contains and Len disagree"
				}
			}
			return joinSorted(list)
		},
		want: addWinsValue,
	}.run(t)
}

func TestRWSetAgainstModel(t *testing.T) {
	modelTest[*crdt.RWSet[string]]{
		newState: crdt.NewRWSet[string],
		change: func(h *history, s *crdt.RWSet[string], o *operation, known opSet) *crdt.RWSet[string] {
			e := h.element()
			if h.chooseAddOrRemove(o, known, e) {
				return s.Add(e)
			}
			return s.Remove(e)
		},
		show: func(s *crdt.RWSet[string]) string { return joinSorted(slices.Collect(s.All())) },
		want: removeWinsValue,
	}.run(t)
}

func onOrEmpty(enabled bool) string {
	if enabled {
		return "on"
	}
	return ""
}

func TestEWFlagAgainstModel(t *testing.T) {
	modelTest[*crdt.EWFlag]{
		newState: crdt.NewEWFlag,
		change: func(h *history, f *crdt.EWFlag, o *operation, known opSet) *crdt.EWFlag {
			if h.chooseAddOrRemove(o, known, "on") {
				return f.Enable()
			}
			return f.Disable()
		},
		show: func(f *crdt.EWFlag) string { return onOrEmpty(f.Enabled()) },
		want: addWinsValue,
	}.run(t)
}

func TestDWFlagAgainstModel(t *testing.T) {
	modelTest[*crdt.DWFlag]{
		newState: crdt.NewDWFlag,
		change: func(h *history, f *crdt.DWFlag, o *operation, known opSet) *crdt.DWFlag {
			if h.chooseAddOrRemove(o, known, "on") {
				return f.Enable()
			}
			return f.Disable()
		},
		show: func(f *crdt.DWFlag) string { return onOrEmpty(f.Enabled()) },
		want: removeWinsValue,
	}.run(t)
}

func TestMVRegisterAgainstModel(t *testing.T) {
	modelTest[*crdt.MVRegister[string]]{
		newState: crdt.NewMVRegister[string],
		change: func(h *history, r *crdt.MVRegister[string], o *operation, known opSet) *crdt.MVRegister[string] {
			o.replaces = h.inEffect(known, "")
			if h.random.IntN(5) == 0 {
				o.kind = "clear"
				return r.Clear()
			}
			o.kind, o.path = "add", fmt.Sprintf("v%d", len(h.operations))
			return r.Set(o.path)
		},
		show: func(r *crdt.MVRegister[string]) string { return joinSorted(slices.Collect(r.All())) },
		want: addWinsValue,
	}.run(t)
}
