package crdt_test

import (
	"fmt"
	"testing"

	"github.com/parley-go/parley/crdt"
)

func BenchmarkGCounterAdd(b *testing.B) {
	c := crdt.NewGCounter("a")
	b.ReportAllocs()
	for b.Loop() {
		c.Add(1)
	}
}

// Add to one counter and merge the delta into another one.
func BenchmarkGCounterAddAndMerge(b *testing.B) {
	c, d := crdt.NewGCounter("a"), crdt.NewGCounter("b")
	b.ReportAllocs()
	for b.Loop() {
		d.Merge(c.Add(1))
	}
}

func BenchmarkGCounterMerge(b *testing.B) {
	for _, n := range []int{10, 100} {
		b.Run(fmt.Sprintf("replicas=%d", n), func(b *testing.B) {
			c, d := decodedCounter(b, n), decodedCounter(b, n)
			b.ReportAllocs()
			for b.Loop() {
				c.Merge(d)
			}
		})
	}
}

// decodedCounter returns a counter with the counts of n replicas. It is decoded, so it does not
// share the strings of the names with other counters.
func decodedCounter(tb testing.TB, n int) *crdt.GCounter {
	all := crdt.NewGCounter("reader")
	for i := range n {
		all.Merge(crdt.NewGCounter(fmt.Sprintf("replica-%03d", i)).Add(uint64(i + 1)))
	}
	data, err := all.AppendBinary(nil)
	if err != nil {
		tb.Fatal(err)
	}
	c := new(crdt.GCounter)
	if err := c.UnmarshalBinary(data); err != nil {
		tb.Fatal(err)
	}
	return c
}

// largeSet returns a set with 100,000 elements.
func largeSet() (*crdt.ORSet[string], []string) {
	s := crdt.NewORSet[string]("replica-1")
	elements := make([]string, 100_000)
	for i := range elements {
		elements[i] = fmt.Sprintf("element-%06d", i)
		s.Add(elements[i])
	}
	return s, elements
}

func BenchmarkORSetAdd(b *testing.B) {
	s, elements := largeSet()
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		s.Add(elements[i*7919%len(elements)])
	}
}

func BenchmarkORSetRemoveAndAdd(b *testing.B) {
	s, elements := largeSet()
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		e := elements[i*7919%len(elements)]
		s.Remove(e)
		s.Add(e)
	}
}

func BenchmarkORSetMergeDelta(b *testing.B) {
	s, elements := largeSet()
	var other crdt.ORSet[string]
	other.Merge(s)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		other.Merge(s.Add(elements[i*7919%len(elements)]))
	}
}

func BenchmarkORSetMergeFullState(b *testing.B) {
	s, _ := largeSet()
	var other crdt.ORSet[string]
	other.Merge(s)
	b.ReportAllocs()
	for b.Loop() {
		if other.Merge(s) {
			b.Fatal("changed")
		}
	}
}

func BenchmarkORSetAddInt(b *testing.B) {
	s := crdt.NewORSet[int]("replica-1")
	for i := range 100_000 {
		s.Add(i)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		s.Add(i * 7919 % 100_000)
	}
}

// Add an element and encode the delta, as for sending it.
func BenchmarkORSetAddAndEncode(b *testing.B) {
	s, elements := largeSet()
	buf := make([]byte, 0, 128)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if _, err := s.Add(elements[i%100]).AppendBinary(buf); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkORMapUpdate(b *testing.B) {
	m := crdt.NewORMap[int, *crdt.PNCounter]("replica-1")
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		m.Update(i%1000, func(c *crdt.PNCounter) { c.Add(1) })
	}
}

func BenchmarkORMapSetRegister(b *testing.B) {
	m := crdt.NewORMap[int, *crdt.LWWRegister[int]]("replica-1")
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		m.Update(i%1000, func(r *crdt.LWWRegister[int]) { r.Set(0, i) })
	}
}

// The key was written once under each of 100 earlier names.
func BenchmarkORMapSetRegisterAfterRestarts(b *testing.B) {
	newMap := crdt.NewORMap[int, *crdt.LWWRegister[int]]
	m := newMap("replica-1")
	set := func(r *crdt.LWWRegister[int]) { r.Set(0, 1) }
	for range 100 {
		m.Update(0, set)
		restarted := newMap("replica-1")
		restarted.Merge(m)
		m = restarted
	}
	b.ReportAllocs()
	for b.Loop() {
		m.Update(0, set)
	}
}
