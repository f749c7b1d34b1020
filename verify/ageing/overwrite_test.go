package ageing

// In these rows, each event loads a CRDT under a new replica name, overwrites the same few keys or
// elements, and saves it. Each type has a row alone, and one as the value of an ORMap.

import (
	"errors"
	"slices"
	"strings"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/internal/testkit/agetest"
	"github.com/parley-go/parley/vclock"
)

const (
	overwrites = 12 // the age N in the sample; the time of a row grows with its square
	valueSize  = 200
)

// A value or an element is much larger than a replica name, so that a kept copy cannot pass as a name.
var (
	mapKeys  = []string{newName(1), newName(2), newName(3)}
	elements = []string{valueOf(1), valueOf(2)}
)

func valueOf(i int) string { return newName(i) + strings.Repeat("x", valueSize-len(newName(i))) }

type overwriter[S crdt.State[S]] struct {
	newState func(replica string) S
	write    func(s S, i int)
	check    func(s S, i int) error // checks the state after the event i
}

func (o overwriter[S]) alone(grows agetest.Growth) func(*world) agetest.System {
	return func(*world) agetest.System {
		state := o.newState(newName(0))
		save := func() []byte { return must(state.MarshalBinary()) }
		return agetest.System{
			Grows:   grows,
			Encoded: func() int64 { return int64(len(save())) },
			Event: func(i int) error {
				saved := save()
				state = o.newState(newName(i))
				if err := state.UnmarshalBinary(saved); err != nil {
					return err
				}
				o.write(state, i)
				return o.check(state, i)
			},
		}
	}
}

// inMap returns the row of a type as the value of each of mapKeys. The map gains each replica name once.
func inMap[V crdt.Nestable[V]](o overwriter[V], forEachKey agetest.Growth) func(*world) agetest.System {
	return mapOf(mapKeys, o).alone(replicaName.Plus(forEachKey.Times(float64(len(mapKeys)))))
}

func mapOf[V crdt.Nestable[V]](keys []string, o overwriter[V]) overwriter[*crdt.ORMap[string, V]] {
	return overwriter[*crdt.ORMap[string, V]]{
		crdt.NewORMap[string, V],
		func(m *crdt.ORMap[string, V], i int) {
			for _, key := range keys {
				m.Update(key, func(value V) { o.write(value, i) })
			}
		},
		func(m *crdt.ORMap[string, V], i int) (err error) {
			for _, value := range m.All() {
				err = errors.Join(err, o.check(value, i))
			}
			return errors.Join(err, expect("the number of keys", m.Len(), len(keys)))
		},
	}
}

var copiedElements = setElementInMap.Times(float64(len(elements)))

func unnamed[S any](string) *S { return new(S) }

func expectElements[S interface{ Contains(string) bool }](s S, _ int) error {
	isMissing := slices.ContainsFunc(elements, func(e string) bool { return !s.Contains(e) })
	return expect("the absence of an element", isMissing, false)
}

func expectWrite(got string, i int) error { return expect("the value", got, valueOf(i)) }

var (
	gCounter = overwriter[*crdt.GCounter]{
		crdt.NewGCounter,
		func(c *crdt.GCounter, _ int) { c.Add(1) },
		func(c *crdt.GCounter, i int) error { return expect("the counter", c.Value(), uint64(i)) },
	}
	pnCounter = overwriter[*crdt.PNCounter]{
		crdt.NewPNCounter,
		func(c *crdt.PNCounter, _ int) { c.Add(-1) },
		func(c *crdt.PNCounter, i int) error { return expect("the counter", c.Value(), int64(-i)) },
	}
	boundedCounter = overwriter[*crdt.BoundedCounter]{
		crdt.NewBoundedCounter,
		func(c *crdt.BoundedCounter, _ int) { c.Add(1) },
		func(c *crdt.BoundedCounter, i int) error { return expect("the counter", c.Value(), uint64(i)) },
	}
	lwwRegister = overwriter[*crdt.LWWRegister[string]]{
		crdt.NewLWWRegister[string],
		func(r *crdt.LWWRegister[string], i int) { r.Set(stampOf(i), valueOf(i)) },
		func(r *crdt.LWWRegister[string], i int) error {
			value, _ := r.Get()
			return expectWrite(value, i)
		},
	}
	mvRegister = overwriter[*crdt.MVRegister[string]]{
		crdt.NewMVRegister[string],
		func(r *crdt.MVRegister[string], i int) { r.Set(valueOf(i)) },
		func(r *crdt.MVRegister[string], i int) error {
			return expectWrite(strings.Join(slices.Collect(r.All()), " "), i)
		},
	}
	ewFlag = overwriter[*crdt.EWFlag]{
		crdt.NewEWFlag,
		func(f *crdt.EWFlag, _ int) { f.Enable() },
		func(f *crdt.EWFlag, _ int) error { return expect("the flag", f.Enabled(), true) },
	}
	dwFlag = overwriter[*crdt.DWFlag]{
		crdt.NewDWFlag,
		func(f *crdt.DWFlag, _ int) { f.Disable() },
		func(f *crdt.DWFlag, _ int) error { return expect("the flag", f.Enabled(), false) },
	}
	orSet = overwriter[*crdt.ORSet[string]]{
		crdt.NewORSet[string],
		func(s *crdt.ORSet[string], _ int) { s.Add(elements...) },
		expectElements[*crdt.ORSet[string]],
	}
	rwSet = overwriter[*crdt.RWSet[string]]{
		crdt.NewRWSet[string],
		func(s *crdt.RWSet[string], _ int) { s.Add(elements...) },
		expectElements[*crdt.RWSet[string]],
	}
	gSet = overwriter[*crdt.GSet[string]]{
		unnamed[crdt.GSet[string]],
		func(s *crdt.GSet[string], _ int) { s.Add(elements...) },
		expectElements[*crdt.GSet[string]],
	}
	twoPhaseSet = overwriter[*crdt.TwoPhaseSet[string]]{
		unnamed[crdt.TwoPhaseSet[string]],
		func(s *crdt.TwoPhaseSet[string], _ int) { s.Add(elements...) },
		expectElements[*crdt.TwoPhaseSet[string]],
	}
	lwwSet = overwriter[*crdt.LWWSet[string]]{
		unnamed[crdt.LWWSet[string]],
		func(s *crdt.LWWSet[string], i int) { s.Add(stampOf(i), elements...) },
		expectElements[*crdt.LWWSet[string]],
	}
	lwwMap = overwriter[*crdt.LWWMap[string, string]]{
		crdt.NewLWWMap[string, string],
		func(m *crdt.LWWMap[string, string], i int) { m.Set(stampOf(i), newName(0), valueOf(i)) },
		func(m *crdt.LWWMap[string, string], i int) error {
			value, _ := m.Get(newName(0))
			return expectWrite(value, i)
		},
	}
)

func stampOf(i int) vclock.Stamp { return stamp() + vclock.Stamp(i) }
