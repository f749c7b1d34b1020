package crdt_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/vclock"
)

// The tests in this file run for every type, alone and as a value in an ORMap.

// A typeTest describes how to use a type.
type typeTest[S crdt.State[S]] struct {
	newState func(replica string) S
	// change makes change number n and returns the delta. Each number is used once, in
	// increasing order.
	change func(state S, n int) S
	// has reports whether change n is visible, or was replaced by a later one.
	has func(state S, n int) bool
	// restartsWithNewName is for a type that cannot draw a new ID when it restarts.
	restartsWithNewName bool
}

// A replica is a state of any type.
type replica interface {
	anyState
	json.Unmarshaler
	String() string
	change(n int) replica
	record(change func()) (delta replica, changed bool)
	merge(other replica) (changed bool)
	since(known vclock.Clock) replica
	Seen() vclock.Clock
	has(numbers ...int) bool
	reuseError() error
}

type replicaOf[S crdt.State[S]] struct {
	crdt.State[S]
	state S
	test  *typeTest[S]
}

func (r *replicaOf[S]) with(state S) replica { return &replicaOf[S]{state, state, r.test} }

func (r *replicaOf[S]) change(n int) replica { return r.with(r.test.change(r.state, n)) }

func (r *replicaOf[S]) merge(other replica) (changed bool) {
	return r.state.Merge(other.(*replicaOf[S]).state)
}
func (r *replicaOf[S]) since(known vclock.Clock) replica { return r.with(r.state.Since(known)) }

func (r *replicaOf[S]) has(numbers ...int) bool {
	return !slices.ContainsFunc(numbers, func(n int) bool { return !r.test.has(r.state, n) })
}

func (r *replicaOf[S]) reuseError() error {
	if e, ok := any(r.state).(interface{ Err() error }); ok {
		return e.Err()
	}
	return nil
}

type testFunc func(t *testing.T, newReplica func(name string) replica, restartsWithNewName bool)

func runTypeTest[S crdt.State[S]](t *testing.T, name string, test typeTest[S], run testFunc) {
	t.Run(name, func(t *testing.T) {
		run(t, func(name string) replica { return (&replicaOf[S]{test: &test}).with(test.newState(name)) }, test.restartsWithNewName)
	})
}

// runNestable runs a test for a type, and for an ORMap with this type.
func runNestable[V crdt.Nestable[V]](t *testing.T, name string, test typeTest[V], run testFunc) {
	runTypeTest(t, name, test, run)
	runTypeTest(t, "ORMap of "+name, typeTest[*crdt.ORMap[string, V]]{
		newState: crdt.NewORMap[string, V],
		change: func(m *crdt.ORMap[string, V], n int) *crdt.ORMap[string, V] {
			return m.Update("k", func(value V) { test.change(value, n) })
		},
		has: func(m *crdt.ORMap[string, V], n int) bool {
			value, found := m.Get("k")
			return found && test.has(value, n)
		},
	}, run)
}

func everyType(t *testing.T, run testFunc) {
	t.Helper()
	isSet := func(sum uint64, n int) bool { return sum>>n&1 == 1 } // change n adds 1<<n to counters
	runNestable(t, "GCounter", typeTest[*crdt.GCounter]{
		newState: crdt.NewGCounter,
		change:   func(c *crdt.GCounter, n int) *crdt.GCounter { return c.Add(1 << n) },
		has:      func(c *crdt.GCounter, n int) bool { return isSet(c.Value(), n) },
	}, run)
	runNestable(t, "PNCounter", typeTest[*crdt.PNCounter]{
		newState: crdt.NewPNCounter,
		change:   func(c *crdt.PNCounter, n int) *crdt.PNCounter { return c.Add(-1 << n) },
		has:      func(c *crdt.PNCounter, n int) bool { return isSet(uint64(-c.Value()), n) },
	}, run)
	runTypeTest(t, "BoundedCounter", typeTest[*crdt.BoundedCounter]{
		newState:            crdt.NewBoundedCounter,
		change:              func(c *crdt.BoundedCounter, n int) *crdt.BoundedCounter { return c.Add(1 << n) },
		has:                 func(c *crdt.BoundedCounter, n int) bool { return isSet(c.Value(), n) },
		restartsWithNewName: true,
	}, run)
	runNestable(t, "LWWRegister", typeTest[*crdt.LWWRegister[int]]{
		newState: crdt.NewLWWRegister[int],
		change:   func(r *crdt.LWWRegister[int], n int) *crdt.LWWRegister[int] { return r.Set(vclock.Stamp(n), n) },
		has: func(r *crdt.LWWRegister[int], n int) bool {
			value, found := r.Get()
			return found && value >= n
		},
	}, run)
	runNestable(t, "MVRegister", typeTest[*crdt.MVRegister[int]]{
		newState: crdt.NewMVRegister[int],
		change:   func(r *crdt.MVRegister[int], n int) *crdt.MVRegister[int] { return r.Set(n) },
		has: func(r *crdt.MVRegister[int], n int) bool {
			return slices.ContainsFunc(slices.Collect(r.All()), func(value int) bool { return value >= n })
		},
	}, run)
	runNestable(t, "EWFlag", typeTest[*crdt.EWFlag]{
		newState: crdt.NewEWFlag,
		change:   func(f *crdt.EWFlag, _ int) *crdt.EWFlag { return f.Enable() },
		has:      func(f *crdt.EWFlag, _ int) bool { return f.Enabled() },
	}, run)
	runNestable(t, "DWFlag", typeTest[*crdt.DWFlag]{
		newState: crdt.NewDWFlag,
		change:   func(f *crdt.DWFlag, _ int) *crdt.DWFlag { return f.Enable() },
		has:      func(f *crdt.DWFlag, _ int) bool { return f.Enabled() },
	}, run)
	runNestable(t, "GSet", typeTest[*crdt.GSet[int]]{
		newState: func(string) *crdt.GSet[int] { return new(crdt.GSet[int]) },
		change:   func(s *crdt.GSet[int], n int) *crdt.GSet[int] { return s.Add(n) },
		has:      func(s *crdt.GSet[int], n int) bool { return s.Contains(n) },
	}, run)
	runNestable(t, "TwoPhaseSet", typeTest[*crdt.TwoPhaseSet[int]]{
		newState: func(string) *crdt.TwoPhaseSet[int] { return new(crdt.TwoPhaseSet[int]) },
		change:   func(s *crdt.TwoPhaseSet[int], n int) *crdt.TwoPhaseSet[int] { return s.Add(n) },
		has:      func(s *crdt.TwoPhaseSet[int], n int) bool { return s.Contains(n) },
	}, run)
	runNestable(t, "LWWSet", typeTest[*crdt.LWWSet[int]]{
		newState: func(string) *crdt.LWWSet[int] { return new(crdt.LWWSet[int]) },
		change:   func(s *crdt.LWWSet[int], n int) *crdt.LWWSet[int] { return s.Add(1, n) },
		has:      func(s *crdt.LWWSet[int], n int) bool { return s.Contains(n) },
	}, run)
	runNestable(t, "ORSet", typeTest[*crdt.ORSet[int]]{
		newState: crdt.NewORSet[int],
		change:   func(s *crdt.ORSet[int], n int) *crdt.ORSet[int] { return s.Add(n) },
		has:      func(s *crdt.ORSet[int], n int) bool { return s.Contains(n) },
	}, run)
	runNestable(t, "RWSet", typeTest[*crdt.RWSet[int]]{
		newState: crdt.NewRWSet[int],
		change:   func(s *crdt.RWSet[int], n int) *crdt.RWSet[int] { return s.Add(n) },
		has:      func(s *crdt.RWSet[int], n int) bool { return s.Contains(n) },
	}, run)
	runNestable(t, "LWWMap", typeTest[*crdt.LWWMap[int, string]]{
		newState: crdt.NewLWWMap[int, string],
		change:   func(m *crdt.LWWMap[int, string], n int) *crdt.LWWMap[int, string] { return m.Set(1, n, "x") },
		has: func(m *crdt.LWWMap[int, string], n int) bool {
			_, found := m.Get(n)
			return found
		},
	}, run)
}

// A state is stored in a JSON document, with gob, and as bytes. It comes back and can be changed.
func TestStoringEveryType(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, _ bool) {
		type document struct {
			Owner string
			State replica
		}
		stored := newReplica("a")
		stored.change(0)
		inJSON, err := json.Marshal(document{"ann", stored})
		require.NoError(t, err)
		require.Contains(t, string(inJSON), `{"value":`+stored.String()+`,"state":"`)
		var inGob bytes.Buffer
		require.NoError(t, gob.NewEncoder(&inGob).Encode(stored))
		for name, load := range map[string]func(into replica) error{
			"JSON":   func(into replica) error { return json.Unmarshal(inJSON, &document{State: into}) },
			"gob":    func(into replica) error { return gob.NewDecoder(bytes.NewReader(inGob.Bytes())).Decode(into) },
			"binary": func(into replica) error { return into.UnmarshalBinary(encodeAny(t, stored)) },
		} {
			loaded := newReplica("a")
			require.NoError(t, load(loaded), name)
			require.Equal(t, string(encodeAny(t, stored)), string(encodeAny(t, loaded)), name)
			loaded.change(1)
			require.True(t, loaded.has(0, 1), name)
		}
		for _, onlyValue := range []string{stored.String(), `{}`, `{"value":1}`, `"x"`, `[1]`} {
			into := newReplica("a")
			require.ErrorIs(t, json.Unmarshal([]byte(onlyValue), into), crdt.ErrCorrupt, "a value without the state: %s", onlyValue)
		}
		require.NoError(t, json.Unmarshal([]byte("null"), stored))
		require.True(t, stored.has(0), "null changes nothing, like for other types")
	})
}

// A server that is not upgraded yet reads data of an upgraded one. If it took the data for corrupt,
// it might delete it.
func TestNewerFormatOfEveryType(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, _ bool) {
		r := newReplica("a")
		r.change(0)
		data := encodeAny(t, r)
		data[0]++
		inJSON, err := json.Marshal(map[string]any{"state": data})
		require.NoError(t, err)
		for _, err := range []error{r.UnmarshalBinary(data), r.UnmarshalJSON(inJSON)} {
			require.ErrorIs(t, err, crdt.ErrNewerFormat)
			require.NotErrorIs(t, err, crdt.ErrCorrupt)
		}
		require.True(t, r.has(0), "unchanged")
	})
	set := crdt.NewORSet[vclock.Dot]("a#1")
	set.Add(vclock.Dot{Node: "n", Counter: 1})
	data := encode(t, set)
	data[bytes.LastIndex(data, []byte("\x01\x01n\x01"))]++ // the format of the element
	err := set.UnmarshalBinary(data)
	require.ErrorIs(t, err, crdt.ErrNewerFormat)
	require.NotErrorIs(t, err, crdt.ErrCorrupt)
}

// A server loads a stored state for each change and saves it again. With an ID of its own, the
// state does not grow.
func TestRestartingEveryTypeFromTheLatestState(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, _ bool) {
		peer := newReplica("peer")
		var file []byte
		names := 0
		for n := range 20 {
			r := newReplica(crdt.Incarnation("a", 1))
			if file != nil {
				require.NoError(t, r.UnmarshalBinary(file))
			}
			peer.merge(r.change(n))
			file = encodeAny(t, r)
			require.True(t, r.has(0, n))
			require.True(t, peer.has(0, n))
			require.False(t, peer.merge(r), "nothing was lost")
			names = r.Seen().Len()
		}
		require.LessOrEqual(t, names, 1, "the state does not grow with every restart")
	})
}

// Two requests on one server load the same row and change it. Then the server merges both results.
func TestChangingTwoCopiesOfEveryType(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, restartsWithNewName bool) {
		stored := newReplica("web-1")
		stored.change(0)
		for n := 1; n < 20; n += 2 {
			row := encodeAny(t, stored)
			names := []string{"web-1", "web-1"}
			if restartsWithNewName {
				names = []string{crdt.Incarnation("web-1", uint64(n)), crdt.Incarnation("web-1", uint64(n+1))}
			}
			first, second := newReplica(names[0]), newReplica(names[1])
			require.NoError(t, first.UnmarshalBinary(row))
			require.NoError(t, second.UnmarshalBinary(row))
			first.change(n)
			second.change(n + 1)
			first.merge(second)
			second.merge(first)
			for _, r := range []replica{first, second} {
				require.NoError(t, r.reuseError())
				for earlier := range n + 2 {
					require.True(t, r.has(earlier), "change %d after %d", earlier, n)
				}
			}
			stored = first
		}
	})
}

// web-1 has made the cart of a guest. web-2 has merged it into the cart of a user. Then web-1 loads
// and changes both carts.
func TestMergingTwoLoadedObjectsOfEveryType(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, restartsWithNewName bool) {
		guest, user := newReplica("web-1"), newReplica("web-2")
		guest.change(0)
		user.change(1)
		user.merge(guest)
		guestName, userName := "web-1", "web-1"
		if restartsWithNewName {
			guestName, userName = crdt.Incarnation("web-1", 1), crdt.Incarnation("web-1", 2)
		}
		loadedGuest, loadedUser := newReplica(guestName), newReplica(userName)
		require.NoError(t, loadedGuest.UnmarshalBinary(encodeAny(t, guest)))
		require.NoError(t, loadedUser.UnmarshalBinary(encodeAny(t, user)))
		loadedGuest.change(2)
		loadedUser.change(3)
		loadedUser.merge(loadedGuest)
		require.NoError(t, loadedUser.reuseError())
		require.True(t, loadedUser.has(0, 1, 2, 3))
	})
}

// A server saves its state now and then, and crashes after it has sent a later change.
func TestRestartingEveryTypeFromAnOlderState(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, restartsWithNewName bool) {
		r, peer := newReplica("a"), newReplica("peer")
		peer.merge(r.change(0))
		saved := newReplica("")
		require.NoError(t, saved.UnmarshalBinary(encodeAny(t, r)))
		peer.merge(r.change(1))

		name := "a"
		if restartsWithNewName {
			name = crdt.Incarnation("a", 2)
		}
		r = newReplica(name)
		r.merge(saved)
		peer.merge(r.change(2))
		r.merge(peer)
		for _, r := range []replica{r, peer} {
			require.True(t, r.has(0, 1, 2))
			require.NoError(t, r.reuseError())
		}
		require.Equal(t, string(encodeAny(t, peer)), string(encodeAny(t, r)))
	})
}

// A server holds two objects, such as the cart of a guest and that of a user, and merges them. The
// result has the changes of both, or Err returns an error and nothing is lost.
func TestMergingTwoObjectsOfEveryType(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, _ bool) {
		guest, user := newReplica("web-1"), newReplica("web-1")
		guest.change(0)
		user.change(1)
		user.change(2)
		user.merge(guest)
		guest.merge(user)
		if err := user.reuseError(); err != nil {
			require.ErrorAs(t, err, new(*crdt.ReuseError))
			require.ErrorAs(t, guest.reuseError(), new(*crdt.ReuseError))
			require.True(t, guest.has(0) && user.has(1, 2))
			return
		}
		require.True(t, user.has(0, 1, 2))
		require.True(t, guest.has(0, 1, 2))

		// The user comes back later. Both objects continue, and are merged again.
		for _, r := range []replica{guest, user} {
			require.NoError(t, r.UnmarshalBinary(encodeAny(t, r)))
		}
		guest.change(3)
		user.change(4)
		user.merge(guest)
		require.True(t, user.has(0, 1, 2, 3, 4))
	})
}

// A peer sends its clock and receives what it lacks.
func TestSinceOfEveryType(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, _ bool) {
		r, peer := newReplica("a"), newReplica("peer")
		for n := range 5 {
			peer.merge(r.change(n))
		}
		for n := 5; n < 10; n++ {
			r.change(n)
		}
		require.True(t, peer.merge(r.since(peer.Seen())))
		require.Equal(t, string(encodeAny(t, r)), string(encodeAny(t, peer)))
		require.False(t, peer.merge(r.since(peer.Seen())))

		delta, before := r.since(vclock.Clock{}), string(encodeAny(t, r))
		delta.merge(newReplica("b").change(11))
		require.Equal(t, before, string(encodeAny(t, r)), "the delta shares nothing with the state")
	})
}
