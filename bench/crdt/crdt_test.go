// Package crdt_test compares replicated data types.
//
// There is no well-known and complete Go library to compare with. The baselines are:
//
//   - textbook: the specifications of Shapiro et al., 2011, implemented with maps. The
//     set gives every addition a tag, and keeps the tags of removed elements forever. It
//     has no deltas, so a replica sends its full state.
//   - map: an ordinary map, which is not replicated.
package crdt_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/parley-go/parley/crdt"
)

// mapCounter is the G-Counter of the paper, specification 6.
type mapCounter map[string]uint64

func (c mapCounter) merge(d mapCounter) {
	for replica, n := range d {
		c[replica] = max(c[replica], n)
	}
}

func (c mapCounter) value() (sum uint64) {
	for _, n := range c {
		sum += n
	}
	return sum
}

func replicaName(i int) string { return fmt.Sprintf("replica-%03d", i) }

// counters returns two equal counters with the counts of n replicas, as parley and as
// textbook counters. One of the parley counters is decoded, as if it was received.
func counters(b *testing.B, n int) (ours, theirs *crdt.GCounter, textbook, textbookTheirs mapCounter) {
	ours, theirs, textbook = crdt.NewGCounter(replicaName(0)), new(crdt.GCounter), mapCounter{}
	for i := 1; i < n; i++ {
		ours.Merge(crdt.NewGCounter(replicaName(i)).Add(uint64(i)))
		textbook[replicaName(i)] = uint64(i)
	}
	ours.Add(1)
	textbook[replicaName(0)] = 1
	data, err := ours.AppendBinary(nil)
	if err == nil {
		err = theirs.UnmarshalBinary(data)
	}
	if err != nil {
		b.Fatal(err)
	}
	return ours, theirs, textbook, maps.Clone(textbook)
}

// Add to a counter. Parley also returns a delta. The textbook counter would send its full
// state.
func BenchmarkCounterAdd(b *testing.B) {
	const replicas = 10
	ours, _, textbook, _ := counters(b, replicas)
	b.Run("replicas=10/impl=parley", func(b *testing.B) {
		for b.Loop() {
			ours.Add(1)
		}
	})
	b.Run("replicas=10/impl=textbook", func(b *testing.B) {
		for b.Loop() {
			textbook["replica-000"]++
		}
	})
}

// Add to a counter and merge the change into another replica.
func BenchmarkCounterAddAndReceive(b *testing.B) {
	for _, n := range []int{10, 100} {
		ours, theirs, textbook, textbookTheirs := counters(b, n)
		b.Run(fmt.Sprintf("replicas=%d/impl=parley", n), func(b *testing.B) {
			for b.Loop() {
				theirs.Merge(ours.Add(1))
			}
		})
		b.Run(fmt.Sprintf("replicas=%d/impl=textbook", n), func(b *testing.B) {
			for b.Loop() {
				textbook["replica-000"]++
				textbookTheirs.merge(textbook)
			}
		})
		if ours.Value() != theirs.Value() || textbook.value() != textbookTheirs.value() {
			b.Fatal("the replicas differ")
		}
	}
}

// Merge two equal full states.
func BenchmarkCounterMerge(b *testing.B) {
	for _, n := range []int{10, 100} {
		ours, theirs, textbook, textbookTheirs := counters(b, n)
		b.Run(fmt.Sprintf("replicas=%d/impl=parley", n), func(b *testing.B) {
			for b.Loop() {
				ours.Merge(theirs)
			}
		})
		b.Run(fmt.Sprintf("replicas=%d/impl=textbook", n), func(b *testing.B) {
			for b.Loop() {
				textbook.merge(textbookTheirs)
			}
		})
	}
}

// tagSet is the OR-Set of the paper, specification 15. It holds the tags of the additions of
// each element, and all tags that were ever removed.
type tagSet struct {
	replica string
	next    uint64
	added   map[string]map[tag]struct{}
	removed map[tag]struct{}
}

type tag struct {
	replica string
	n       uint64
}

func newTagSet(replica string) *tagSet {
	return &tagSet{replica: replica, added: map[string]map[tag]struct{}{}, removed: map[tag]struct{}{}}
}

func (s *tagSet) add(element string) {
	s.next++
	tags := s.added[element]
	if tags == nil {
		tags = map[tag]struct{}{}
		s.added[element] = tags
	}
	tags[tag{s.replica, s.next}] = struct{}{}
}

func (s *tagSet) remove(element string) {
	for t := range s.added[element] {
		s.removed[t] = struct{}{}
	}
	delete(s.added, element)
}

func (s *tagSet) merge(other *tagSet) {
	maps.Copy(s.removed, other.removed)
	for element, tags := range other.added {
		for t := range tags {
			if _, removed := s.removed[t]; removed {
				continue
			}
			if s.added[element] == nil {
				s.added[element] = map[tag]struct{}{}
			}
			s.added[element][t] = struct{}{}
		}
	}
	for element, tags := range s.added {
		for t := range tags {
			if _, removed := s.removed[t]; removed {
				delete(tags, t)
			}
		}
		if len(tags) == 0 {
			delete(s.added, element)
		}
	}
}

// A benchmarkSet is one implementation of a set.
type benchmarkSet struct {
	name        string
	add, remove func(element string)
}

const setSize = 100_000

func elements() []string {
	all := make([]string, setSize)
	for i := range all {
		all[i] = fmt.Sprintf("element-%06d", i)
	}
	return all
}

// runWithSets runs f for every implementation, with 100,000 elements in the set. next returns
// the elements in an order that the processor cannot predict.
func runWithSets(b *testing.B, f func(b *testing.B, s benchmarkSet, next func() string)) {
	all := elements()
	sets := func() []benchmarkSet {
		ours, textbook, plain := crdt.NewORSet[string](replicaName(1)), newTagSet(replicaName(1)), map[string]uint64{}
		return []benchmarkSet{
			{"parley", func(e string) { ours.Add(e) }, func(e string) { ours.Remove(e) }},
			{"textbook/without=deltas", textbook.add, textbook.remove},
			{"map/without=replication", func(e string) { plain[e]++ }, func(e string) { delete(plain, e) }},
		}
	}
	for i, s := range sets() {
		b.Run(fmt.Sprintf("elements=%d/impl=%s", setSize, s.name), func(b *testing.B) {
			s := sets()[i] // a new set for each run
			for _, e := range all {
				s.add(e)
			}
			at := 0
			f(b, s, func() string {
				at = (at + 7919) % setSize
				return all[at]
			})
		})
	}
}

// Remove an element and add it again. Parley also returns two deltas.
func BenchmarkSetRemoveAndAdd(b *testing.B) {
	runWithSets(b, func(b *testing.B, s benchmarkSet, next func() string) {
		for b.Loop() {
			e := next()
			s.remove(e)
			s.add(e)
		}
	})
}

// Add an element that is already in the set. Parley also returns a delta. The textbook set has none, and
// would send its full state.
func BenchmarkSetAddAgain(b *testing.B) {
	runWithSets(b, func(b *testing.B, s benchmarkSet, next func() string) {
		for b.Loop() {
			s.add(next())
		}
	})
}

// Add an element, remove it again, and merge both changes into another replica. The textbook
// set has to send its full state each time.
func BenchmarkSetReceive(b *testing.B) {
	all := elements()[:1000]
	b.Run("elements=1000/impl=parley", func(b *testing.B) {
		ours, theirs := crdt.NewORSet[string](replicaName(1)), crdt.NewORSet[string](replicaName(2))
		for _, e := range all {
			theirs.Merge(ours.Add(e))
		}
		for b.Loop() {
			theirs.Merge(ours.Add("new"))
			theirs.Merge(ours.Remove("new"))
		}
	})
	b.Run("elements=1000/impl=textbook", func(b *testing.B) {
		ours, theirs := newTagSet(replicaName(1)), newTagSet(replicaName(2))
		for _, e := range all {
			ours.add(e)
		}
		theirs.merge(ours)
		for b.Loop() {
			ours.add("new")
			theirs.merge(ours)
			ours.remove("new")
			theirs.merge(ours)
		}
	})
}

// Make a million additions and removals, with about ten elements in the set at any time.
// entries/state is the number of names, dots, tags and elements in the final state.
func BenchmarkSetChurn(b *testing.B) {
	const changes = 1_000_000
	if testing.Short() {
		b.Skip("a million changes")
	}
	churn := func(add, remove func(element string)) {
		for i := range changes / 2 {
			add(fmt.Sprint(i))
			if i >= 10 {
				remove(fmt.Sprint(i - 10))
			}
		}
	}
	b.Run("changes=1000000/impl=parley", func(b *testing.B) {
		for b.Loop() {
			s := crdt.NewORSet[string](replicaName(1))
			churn(func(e string) { s.Add(e) }, func(e string) { s.Remove(e) })
			b.ReportMetric(float64(s.Len()*2+s.Seen().Len()*2), "entries/state")
		}
	})
	b.Run("changes=1000000/impl=textbook", func(b *testing.B) {
		for b.Loop() {
			s := newTagSet(replicaName(1))
			churn(s.add, s.remove)
			b.ReportMetric(float64(len(s.added)*2+len(s.removed)), "entries/state")
		}
	})
}
