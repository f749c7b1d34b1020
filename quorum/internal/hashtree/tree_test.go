package hashtree

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/ring"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestTheTreeAgreesWithAFullScan(t *testing.T) {
	random, digests := rand.New(rand.NewPCG(1, 2)), map[string]uint64{}
	var x Tree
	for i := range 10_000 {
		key := fmt.Sprint(random.IntN(2000))
		digests[key] = random.Uint64()
		x.Set(key, Entry{Key: key, Hash: ring.Hash(key), Digest: digests[key]})
		if random.IntN(4) == 0 {
			x.Set(key, Entry{})
			delete(digests, key)
		}
		require.Equal(t, digests[key], x.Get(key).Digest)
		if i%100 != 0 {
			continue
		}
		ends := []uint64{ring.Hash(key), random.Uint64(), random.Uint64(), random.Uint64()}
		slices.Sort(ends)
		spans := []ring.Span{{Start: ends[0], End: ends[1]}, {Start: ends[2], End: ends[3]}}
		var want, ofChildren uint64
		for key, digest := range digests {
			if spans[0].Contains(ring.Hash(key)) || spans[1].Contains(ring.Hash(key)) {
				want += digest
			}
		}
		for child := range FanOut {
			ofChildren += x.Sum(Prefix{}.Child(child).Clip(spans))
		}
		require.Equal(t, want, x.Sum(spans))
		require.Equal(t, want, ofChildren)
	}
	require.Equal(t, len(digests), x.Totals().Keys)
	require.Equal(t, slices.Sorted(maps.Keys(digests)), slices.Collect(x.keys.from("")))
	require.Equal(t, len(digests), countPaged(&x))
}

func TestTheTreeHoldsKeysWithTheSameHash(t *testing.T) {
	var x Tree
	for i := range 100 {
		x.root.replace(0, fmt.Sprint(i), Entry{Key: fmt.Sprint(i), Hash: math.MaxUint64, Digest: 1})
	}
	summary, err := Summarize(treeRanges{&x}, Prefix{math.MaxUint64, MaxDepth}, From(0))
	require.NoError(t, err)
	require.Len(t, summary.Entries, 100)
	require.Equal(t, 100, countPaged(&x))
}

type treeRanges struct{ tree *Tree }

func (r treeRanges) Sum(spans []ring.Span) (uint64, error) { return r.tree.Sum(spans), nil }

func (r treeRanges) List(spans []ring.Span, limit int) ([]Entry, error) {
	return r.tree.List(spans, limit), nil
}

func countPaged(x *Tree) (n int) {
	for page := range Pages(treeRanges{x}, From(0)) {
		n += len(page)
	}
	return n
}

// BenchmarkSum measures what a round of repair costs each of two equal nodes of five.
func BenchmarkSum(b *testing.B) {
	var x Tree
	for i := range 1_000_000 {
		x.Set(fmt.Sprint(i), NewEntry(fmt.Sprint(i), Record{}))
	}
	var shared []ring.Span
	for i := range uint64(128) {
		start := i * (math.MaxUint64 / 129)
		shared = append(shared, ring.Span{Start: start, End: start + math.MaxUint64/400})
	}
	for b.Loop() {
		x.Sum(shared)
	}
}
