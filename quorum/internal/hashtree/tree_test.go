package hashtree

import (
	"fmt"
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
		x.Set(key, digests[key], 1, false)
		if random.IntN(4) == 0 {
			x.Remove(key)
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
	require.Equal(t, len(digests), x.keys)
	require.Equal(t, len(digests), countPaged(&x))
}

func TestTheTreeHoldsKeysWithTheSameHash(t *testing.T) {
	var x Tree
	for i := range 100 {
		x.root.replace(0, fmt.Sprint(i), Entry{Key: fmt.Sprint(i), hash: math.MaxUint64, Digest: 1})
	}
	require.Len(t, x.Summarize(Prefix{math.MaxUint64, MaxDepth}, []ring.Span{Prefix{}.span()}).Entries, 100)
	require.Equal(t, 100, countPaged(&x))
}

func countPaged(x *Tree) int {
	page, next := x.Page(0)
	n := len(page)
	for next != 0 {
		page, next = x.Page(next)
		n += len(page)
	}
	return n
}

// BenchmarkSum measures what a round of repair costs each of two equal nodes of five.
func BenchmarkSum(b *testing.B) {
	var x Tree
	for i := range 1_000_000 {
		x.Set(fmt.Sprint(i), 1, 1, false)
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
