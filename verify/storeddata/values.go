package main

import (
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/vclock"
)

// A form is a way to store a value.
type form struct {
	name   string
	encode func(v any) ([]byte, error)
	decode func(data []byte, v any) error
}

var (
	asJSON   = form{"json", json.Marshal, json.Unmarshal}
	asBinary = form{
		"binary",
		func(v any) ([]byte, error) { return v.(encoding.BinaryAppender).AppendBinary(nil) },
		func(data []byte, v any) error { return v.(encoding.BinaryUnmarshaler).UnmarshalBinary(data) },
	}
	asText = form{
		"text",
		func(v any) ([]byte, error) { return v.(encoding.TextMarshaler).MarshalText() },
		func(data []byte, v any) error { return v.(encoding.TextUnmarshaler).UnmarshalText(data) },
	}
)

func value[T any](name string, empty func() T, fill func(T), show func(T) string, forms ...form) {
	for _, f := range forms {
		kinds[name+"/"+f.name] = kind{
			func() { v := empty(); fill(v); save("value", must(f.encode(v))); fmt.Println(show(v)) },
			func() { v := empty(); check(f.decode(load("value"), v)); fmt.Println(show(v)) },
		}
	}
}

// state stores an early state, a delta, and two replicas that have diverged. It shows each,
// merges them, and changes the result. So it also notices lost tombstones and causal contexts.
func state[S crdt.State[S]](name string, empty func(string) S, change func(s S, step int) S, show func(S) string) {
	use := func(states []S) {
		all := empty("c")
		for _, s := range slices.Backward(states) {
			all.Merge(s)
			fmt.Println(show(s), show(all))
		}
		change(all, 9)
		fmt.Println(show(all))
	}
	for _, f := range crdtForms {
		kinds["crdt."+name+"/"+f.name] = kind{func() {
			a, b, early := empty("a"), empty("b"), empty("e")
			change(a, 0)
			change(a, 1)
			early.Merge(a)
			b.Merge(a)
			change(a, 2)
			change(b, 3)
			change(a, 4)
			states := []S{early, change(b, 5), a, b}
			for i, s := range states {
				save(fmt.Sprint(i), must(f.encode(s)))
			}
			use(states)
		}, func() {
			var states []S
			for i, name := range []string{"e", "d", "a", "b"} {
				states = append(states, empty(name))
				check(f.decode(load(fmt.Sprint(i)), states[i]))
			}
			use(states)
		}}
	}
}

func zero[T any]() *T          { return new(T) }
func unnamed[T any](string) *T { return new(T) }
func stamp(i int) vclock.Stamp { return vclock.NewStamp(time.Unix(1_700_000_000+int64(i), 0), 7) }

// Steps 2 and 5 remove what steps 0 and 3 have added.
func removes(step int) bool { return step%3 == 2 }
func item(step int) string {
	if removes(step) {
		step -= 2
	}
	return fmt.Sprint("item-é", step)
}

// both adds a type alone and as the value of an ORMap, where it has another encoding.
func both[S crdt.Nestable[S]](name string, empty func(string) S, change func(S, int) S, show func(S) string) {
	state(name, empty, change, show)
	state("ORMap-of-"+name, crdt.NewORMap[int, S], func(m *crdt.ORMap[int, S], i int) *crdt.ORMap[int, S] {
		if i == 4 {
			return m.Remove(1) // while the other replica changes it
		}
		return m.Update(i%2, func(s S) { change(s, i) })
	}, func(m *crdt.ORMap[int, S]) string {
		all := map[int]string{}
		for k, s := range m.All() {
			all[k] = show(s)
		}
		return fmt.Sprint(all)
	})
}

func init() {
	both("GCounter", crdt.NewGCounter,
		func(s *crdt.GCounter, i int) *crdt.GCounter { return s.Add(uint64(100*i + 1)) },
		func(s *crdt.GCounter) string { return fmt.Sprint(s.Value()) })
	both("PNCounter", crdt.NewPNCounter,
		func(s *crdt.PNCounter, i int) *crdt.PNCounter { return s.Add(int64(100*i - 170)) },
		func(s *crdt.PNCounter) string { return fmt.Sprint(s.Value()) })
	state("BoundedCounter", crdt.NewBoundedCounter, func(s *crdt.BoundedCounter, i int) *crdt.BoundedCounter {
		if i == 1 {
			return must(s.Give("b", 40))
		} else if removes(i) {
			return must(s.Take(7))
		}
		return s.Add(300)
	}, func(s *crdt.BoundedCounter) string {
		return fmt.Sprint([]uint64{s.Value(), s.Rights("a"), s.Rights("b")})
	})
	both("LWWRegister", crdt.NewLWWRegister[float64],
		func(s *crdt.LWWRegister[float64], i int) *crdt.LWWRegister[float64] {
			return s.Set(stamp(i), float64(i)/3)
		},
		func(s *crdt.LWWRegister[float64]) string {
			v, ok := s.Get()
			return fmt.Sprintln(v, ok, uint64(s.Stamp()))
		})
	both("MVRegister", crdt.NewMVRegister[int],
		func(s *crdt.MVRegister[int], i int) *crdt.MVRegister[int] { return s.Set(-i) },
		func(s *crdt.MVRegister[int]) string { return fmt.Sprint(slices.Sorted(s.All())) })
	both("GSet", unnamed[crdt.GSet[string]],
		func(s *crdt.GSet[string], i int) *crdt.GSet[string] { return s.Add(item(i)) },
		func(s *crdt.GSet[string]) string { return fmt.Sprint(slices.Sorted(s.All())) })
	both("EWFlag", crdt.NewEWFlag, func(s *crdt.EWFlag, i int) *crdt.EWFlag {
		if removes(i) {
			return s.Disable()
		}
		return s.Enable()
	}, func(s *crdt.EWFlag) string { return fmt.Sprint(s.Enabled()) })
	both("DWFlag", crdt.NewDWFlag, func(s *crdt.DWFlag, i int) *crdt.DWFlag {
		if removes(i) {
			return s.Disable()
		}
		return s.Enable()
	}, func(s *crdt.DWFlag) string { return fmt.Sprint(s.Enabled()) })
	both("TwoPhaseSet", unnamed[crdt.TwoPhaseSet[string]], func(s *crdt.TwoPhaseSet[string], i int) *crdt.TwoPhaseSet[string] {
		if removes(i) {
			return s.Remove(item(i))
		}
		return s.Add(item(i))
	}, func(s *crdt.TwoPhaseSet[string]) string { return fmt.Sprint(slices.Sorted(s.All())) })
	both("ORSet", crdt.NewORSet[string], func(s *crdt.ORSet[string], i int) *crdt.ORSet[string] {
		if removes(i) {
			return s.Remove(item(i))
		}
		return s.Add(item(i))
	}, func(s *crdt.ORSet[string]) string { return fmt.Sprint(slices.Sorted(s.All())) })
	both("RWSet", crdt.NewRWSet[string], func(s *crdt.RWSet[string], i int) *crdt.RWSet[string] {
		if removes(i) {
			return s.Remove(item(i))
		}
		return s.Add(item(i))
	}, func(s *crdt.RWSet[string]) string { return fmt.Sprint(slices.Sorted(s.All())) })
	both("LWWSet", unnamed[crdt.LWWSet[string]], func(s *crdt.LWWSet[string], i int) *crdt.LWWSet[string] {
		if removes(i) {
			return s.Remove(stamp(i), item(i))
		}
		return s.Add(stamp(i), item(i))
	}, func(s *crdt.LWWSet[string]) string { return fmt.Sprint(slices.Sorted(s.All())) })
	both("LWWMap", crdt.NewLWWMap[string, uint16], func(s *crdt.LWWMap[string, uint16], i int) *crdt.LWWMap[string, uint16] {
		if removes(i) {
			return s.Remove(stamp(i), item(i))
		}
		return s.Set(stamp(i), item(i), uint16(300+i))
	}, func(s *crdt.LWWMap[string, uint16]) string { return fmt.Sprint(maps.Collect(s.All())) })
}

func init() {
	value("vclock.Clock", zero[vclock.Clock], func(c *vclock.Clock) {
		c.Tick("a")
		c.Add(vclock.Dot{Node: `odd: "name", é`, Counter: 1 << 60})
	}, func(c *vclock.Clock) string { return fmt.Sprint(maps.Collect(c.All())) }, asBinary, asText, asJSON)
	value("vclock.Dot", zero[vclock.Dot], func(d *vclock.Dot) { *d = vclock.Dot{Node: "a b", Counter: 300} },
		func(d *vclock.Dot) string { return fmt.Sprintln(d.Node, d.Counter) }, asBinary, asText, asJSON)
	value("vclock.Stamp", zero[vclock.Stamp], func(s *vclock.Stamp) { *s = stamp(1) },
		func(s *vclock.Stamp) string { return fmt.Sprintln(uint64(*s), s.Time().UnixNano(), s.Logical()) }, asBinary, asText, asJSON)
	value("vclock.Siblings", zero[vclock.Siblings[string]], func(s *vclock.Siblings[string]) {
		s.Put("a", vclock.Clock{}, "first")
		_, seen := s.Get()
		s.Put("a", seen, "left")
		s.Put("b", seen, "right")
	}, func(s *vclock.Siblings[string]) string {
		values, seen := s.Get()
		return fmt.Sprintln(values, maps.Collect(seen.All()))
	}, siblingsBinary, asJSON)

	placement("Maglev-7", func() ring.Partitioner { return ring.NewMaglev(names(7)) })
	for _, n := range []int{7, 700} {
		placement(fmt.Sprint("Jump-", n), func() ring.Partitioner { return ring.NewJump(names(n)) })
		placement(fmt.Sprint("Modulo-", n), func() ring.Partitioner { return ring.NewModulo(names(n)) })
		placement(fmt.Sprint("Rendezvous-", n), func() ring.Partitioner { return ring.NewRendezvous(names(n)) })
		computed(fmt.Sprint("Ring-", n), func() func(string) string {
			r := must(ring.New(ring.Config{}, weighted(n)...))
			return func(key string) string { return fmt.Sprintln(ring.Hash(key), r.Owners(nil, key, 5)) }
		})
	}
}

// computed adds a placement. Nothing is saved, but stored data is found only while it stays the same.
func computed(name string, build func() func(key string) string) {
	show := func() {
		owner := build()
		for i := range 2000 {
			fmt.Println(i, owner(fmt.Sprint("user:", i)))
		}
	}
	kinds["ring."+name+"/placement"] = kind{show, show}
}

func placement(name string, build func() ring.Partitioner) {
	computed(name, func() func(string) string {
		p := build()
		return func(key string) string { owner, _ := p.Owner(key); return owner }
	})
}

func names(n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprint("node-", i))
	}
	return list
}

func weighted(n int) (nodes []ring.Node) {
	for i, name := range names(n) {
		nodes = append(nodes, ring.Node{Name: name, Zone: abc[i%3], Weight: 1 + i%4})
	}
	return nodes
}
