package ring_test

import (
	"fmt"
	"testing"

	jump "github.com/dgryski/go-jump"
	rendezvous "github.com/dgryski/go-rendezvous"
	"github.com/parley-go/parley/ring"
)

// runAll runs a benchmark for every implementation and number of nodes.
func runAll(b *testing.B, impls []implementation, sizes []int, benchmark func(b *testing.B, n int, impl implementation)) {
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, n := range sizes {
		for _, impl := range impls {
			if n > impl.maxNodes {
				continue
			}
			b.Run(fmt.Sprintf("nodes=%d/impl=%s", n, impl.name), func(b *testing.B) { benchmark(b, n, impl) })
		}
	}
}

// BenchmarkOwner looks up the owner of a key. max/mean compares the node with the
// most of half a million keys with the average.
func BenchmarkOwner(b *testing.B) {
	all := keys(500_000)
	runAll(b, implementations, []int{10, 100, 1000, 10_000}, func(b *testing.B, n int, impl implementation) {
		r := impl.ringOf(n)
		benchmarkLookups(b, r.owner)
		if n > 1000 { // with more nodes, there are too few keys for a meaningful result
			return
		}
		count, highest := map[string]int{}, 0
		for _, key := range all {
			owner := r.owner(key)
			count[owner]++
			highest = max(highest, count[owner])
		}
		b.ReportMetric(float64(highest)*float64(n)/float64(len(all)), "max/mean")
	})
}

// benchmarkLookups measures a look-up with keys that fit into the cache of the
// processor.
func benchmarkLookups(b *testing.B, lookUp func(key string) string) {
	cached := keys(1 << 14)
	b.ResetTimer()
	for i := 0; b.Loop(); i++ {
		lookUp(cached[i&(len(cached)-1)])
	}
}

// BenchmarkOwners looks up three owners of a key.
func BenchmarkOwners(b *testing.B) {
	cached := keys(1 << 14)
	for _, n := range []int{10, 1000} {
		for _, impl := range implementations {
			r := impl.ringOf(n)
			if r.owners == nil {
				continue
			}
			b.Run(fmt.Sprintf("nodes=%d/owners=3/impl=%s", n, impl.name), func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					r.owners(cached[i&(len(cached)-1)], 3)
				}
			})
		}
	}
}

// BenchmarkAddAndRemove adds a node and removes it again. moved/ideal compares the
// keys that move to other nodes when it joins with the number that has to move.
// old-moves is the share of all keys that move between two old nodes.
func BenchmarkAddAndRemove(b *testing.B) {
	all := keys(200_000)
	runAll(b, builders, []int{10, 1000}, func(b *testing.B, n int, impl implementation) {
		r := impl.ringOf(n)
		before := make([]string, len(all))
		for i, key := range all {
			before[i] = r.owner(key)
		}
		r.join("joiner:7000")
		moved, betweenOld := 0, 0
		for i, key := range all {
			if owner := r.owner(key); owner != before[i] {
				moved++
				if owner != "joiner:7000" {
					betweenOld++
				}
			}
		}
		r.leave("joiner:7000")
		b.ResetTimer()
		for b.Loop() {
			r.join("joiner:7000")
			r.leave("joiner:7000")
		}
		b.ReportMetric(float64(moved)*float64(n+1)/float64(len(all)), "moved/ideal")
		b.ReportMetric(float64(betweenOld)/float64(len(all)), "old-moves")
	})
}

// BenchmarkBuild creates a ring.
func BenchmarkBuild(b *testing.B) {
	runAll(b, builders, []int{10, 1000, 10_000}, func(b *testing.B, n int, impl implementation) {
		list := names(n)
		for b.Loop() {
			impl.newRing(list)
		}
	})
}

// BenchmarkJump compares jump consistent hashing, from the key to the name of the
// node.
func BenchmarkJump(b *testing.B) {
	for _, n := range []int{10, 1000} {
		list := names(n)
		parley := ring.NewJump(list)
		b.Run(fmt.Sprintf("nodes=%d/impl=parley", n), func(b *testing.B) {
			benchmarkLookups(b, func(key string) string { name, _ := parley.Owner(key); return name })
		})
		b.Run(fmt.Sprintf("nodes=%d/impl=go-jump", n), func(b *testing.B) {
			benchmarkLookups(b, func(key string) string { return list[jump.Hash(ring.Hash(key), len(list))] })
		})
	}
}

// BenchmarkRendezvous compares rendezvous hashing, which computes a score for every
// node.
func BenchmarkRendezvous(b *testing.B) {
	for _, n := range []int{10, 100} {
		list := names(n)
		parley, other := ring.NewRendezvous(list), rendezvous.New(list, ring.Hash)
		b.Run(fmt.Sprintf("nodes=%d/impl=parley", n), func(b *testing.B) {
			benchmarkLookups(b, func(key string) string { name, _ := parley.Owner(key); return name })
		})
		b.Run(fmt.Sprintf("nodes=%d/impl=go-rendezvous", n), func(b *testing.B) {
			benchmarkLookups(b, other.Lookup)
		})
	}
}

// BenchmarkMaglev compares Maglev with jump hashing, because none of the other
// libraries has Maglev.
func BenchmarkMaglev(b *testing.B) {
	for _, n := range []int{10, 600} {
		list := names(n)
		parley := ring.NewMaglev(list)
		b.Run(fmt.Sprintf("nodes=%d/impl=parley", n), func(b *testing.B) {
			benchmarkLookups(b, func(key string) string { name, _ := parley.Owner(key); return name })
		})
		b.Run(fmt.Sprintf("nodes=%d/impl=go-jump", n), func(b *testing.B) {
			benchmarkLookups(b, func(key string) string { return list[jump.Hash(ring.Hash(key), len(list))] })
		})
	}
}

// TestJumpHasTheSameBuckets compares the results of Jump with those of go-jump.
func TestJumpHasTheSameBuckets(t *testing.T) {
	for _, n := range []int{1, 2, 3, 10, 1000} {
		list := names(n)
		parley := ring.NewJump(list)
		for _, key := range keys(2000) {
			if got, _ := parley.Owner(key); got != list[jump.Hash(ring.Hash(key), n)] {
				t.Fatalf("%s of %d is on %s, want %s", key, n, got, list[jump.Hash(ring.Hash(key), n)])
			}
		}
	}
}
