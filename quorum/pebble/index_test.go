package pebble

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum/internal/hashtree"
	"github.com/parley-go/parley/ring"
)

// requireIndexMatchesRecords compares the index on disk with one that is built in memory.
func requireIndexMatchesRecords(t *testing.T, s *Storage, random *rand.Rand) {
	var want hashtree.Tree
	for e, err := range s.Scan() {
		require.NoError(t, err)
		want.Set(e.Key, entryOf(e.Key, e.Record))
	}
	x, all := s.Index(), want.List(hashtree.From(0), math.MaxInt)
	require.Equal(t, want.Totals().Keys, x.Totals().Keys)
	require.Equal(t, want.Totals().Tombstones, x.Totals().Tombstones)
	require.GreaterOrEqual(t, x.Totals().Newest, want.Totals().Newest)
	for i := range 4000 {
		e, err := x.Get(key(i))
		require.NoError(t, err)
		require.Equal(t, want.Get(key(i)), e)
	}
	for i := range 20 {
		spans := hashtree.From(0)
		if i > 0 && len(all) > 0 {
			spans = randomSpans(random, all)
		}
		sum, err := x.Sum(spans)
		require.NoError(t, err)
		require.Equal(t, want.Sum(spans), sum, "%x", spans)
		require.True(t, slices.Equal(want.List(spans, math.MaxInt), concat(t, hashtree.Pages(x, spans))), "%x", spans)

		prefix, from := key(random.IntN(5)), key(random.IntN(500))
		entries, err := x.ListKeys(prefix, from, 30)
		require.NoError(t, err)
		require.Equal(t, want.ListKeys(prefix, from, 30), entries)
	}
	var ended hashtree.Tree
	for _, e := range concat(t, x.Ended(900)) {
		require.Zero(t, ended.Get(e.Key))
		ended.Set(e.Key, e)
	}
	all = slices.DeleteFunc(all, func(e hashtree.Entry) bool { end, ok := e.End(); return !ok || end >= 900 })
	require.True(t, slices.Equal(all, ended.List(hashtree.From(0), math.MaxInt)))
}

func concat(t *testing.T, pages func(func([]hashtree.Entry, error) bool)) (all []hashtree.Entry) {
	for page, err := range pages {
		require.NoError(t, err)
		all = append(all, page...)
	}
	return all
}

// randomSpans returns spans that begin and end at or beside an entry or the edge of its bucket.
func randomSpans(random *rand.Rand, entries []hashtree.Entry) (spans []ring.Span) {
	var edges []uint64
	for range 1 + random.IntN(4) {
		h := entries[random.IntN(len(entries))].Hash
		near := []uint64{h - 1, h, h + 1, h &^ bucketMask, h | bucketMask}
		edges = append(edges, near[random.IntN(5)], near[random.IntN(5)])
	}
	slices.Sort(edges)
	for edges = slices.Compact(edges)[random.IntN(2):]; len(edges) >= 2; edges = edges[2:] {
		spans = append(spans, ring.Span{Start: edges[0], End: edges[1]})
	}
	return spans
}

func TestTheIndexFollowsAllWrites(t *testing.T) {
	files := vfs.NewMem()
	s := openIn(t, files)
	for round := range uint64(6) {
		inParallel(t, 4000, func(i int) error {
			random, r := rand.New(rand.NewPCG(round, uint64(i))), record(key(i))
			switch r.Version.Time = 1 + random.Int64N(1000); random.IntN(5) {
			case 0:
				return s.Delete(key(i))
			case 1:
				r.Deleted = true
			case 2:
				r.Expires = 1 + random.Int64N(1000)
			}
			return s.Put(key(i), r)
		})
		if round%3 == 2 {
			require.NoError(t, s.Close())
			s = openIn(t, files)
		}
		requireIndexMatchesRecords(t, s, rand.New(rand.NewPCG(round, 0)))
	}
}

func TestASumNoticesAWriteToADividedBucket(t *testing.T) {
	s, hash := openIn(t, vfs.NewMem()), ring.Hash("k")
	for _, value := range []string{"first", "second"} {
		require.NoError(t, s.Put("k", record(value)))
		for _, span := range []ring.Span{{Start: hash, End: math.MaxUint64}, {End: hash}} {
			sum, err := s.Index().Sum([]ring.Span{span})
			require.NoError(t, err)
			require.Equal(t, entryOf("k", record(value)).Digest, sum)
		}
	}
}

func TestListValuesReturnsTheFirstValuesThatFit(t *testing.T) {
	s := openIn(t, vfs.NewMem())
	for i := range 20 {
		require.NoError(t, s.Put(key(i), record(key(i))))
	}
	all, err := index{s}.ListKeys("", "", 10)
	require.NoError(t, err)
	for maxBytes := range 200 {
		entries, values, err := index{s}.ListValues("", "", 10, maxBytes)
		require.NoError(t, err)
		require.Equal(t, all, entries)
		var want [][]byte
		for _, e := range entries {
			r, err := s.Get(e.Key)
			require.NoError(t, err)
			if maxBytes -= len(r.Value); maxBytes >= 0 {
				want = append(want, r.Value)
			}
		}
		require.Equal(t, want, values)
	}
}
