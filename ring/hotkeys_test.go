package ring_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ring"
)

// recordRequests records n requests. The keys in shares get their share of them,
// and the rest goes to a million other keys.
func recordRequests(h *ring.HotKeys, random *rand.Rand, n int, shares map[string]float64) {
	for range n {
		x := random.Float64()
		key := fmt.Sprint("rare ", random.IntN(1_000_000))
		for _, k := range []string{"popular", "common", "below"} {
			if x -= shares[k]; x < 0 {
				key = k
				break
			}
		}
		h.Record(key)
	}
}

func TestKeysAboveTheThresholdAreHot(t *testing.T) {
	h, err := ring.NewHotKeys(ring.HotKeysConfig{Window: 20_000})
	require.NoError(t, err)
	random := rand.New(rand.NewPCG(1, 2))
	recordRequests(h, random, 60_000, map[string]float64{"popular": 0.2, "common": 0.02, "below": 0.003})
	require.True(t, h.Hot("popular"))
	require.True(t, h.Hot("common"))
	require.False(t, h.Hot("below"))
	require.False(t, h.Hot("rare 1"))
	var order []string
	for key, share := range h.Keys() {
		order = append(order, key)
		require.InEpsilon(t, map[string]float64{"popular": 0.2, "common": 0.02}[key], share, 0.2, key)
	}
	require.Equal(t, []string{"popular", "common"}, order)
}

// A key becomes hot after Threshold times Window of its own requests.
func TestAPopularKeyBecomesHotSoon(t *testing.T) {
	h, err := ring.NewHotKeys(ring.HotKeysConfig{Threshold: 0.01, Window: 10_000})
	require.NoError(t, err)
	for range 99 {
		require.False(t, h.Record("popular"))
	}
	require.True(t, h.Record("popular"))
}

func TestHotKeysBecomeColdAgain(t *testing.T) {
	h, err := ring.NewHotKeys(ring.HotKeysConfig{Window: 5_000})
	require.NoError(t, err)
	random := rand.New(rand.NewPCG(1, 2))
	recordRequests(h, random, 10_000, map[string]float64{"popular": 0.3})
	require.True(t, h.Hot("popular"))
	recordRequests(h, random, 50_000, nil)
	require.False(t, h.Hot("popular"))
	for key := range h.Keys() {
		t.Errorf("%s is hot", key)
	}
}

func TestRareKeysAreNeverHot(t *testing.T) {
	h, err := ring.NewHotKeys(ring.HotKeysConfig{Threshold: 0.01, Window: 1600})
	require.NoError(t, err)
	for i := range 200_000 {
		require.False(t, h.Record(fmt.Sprint(i%1000)), "each key has a share of 0.001")
	}
}

func TestHotKeysConfigErrorsNameTheField(t *testing.T) {
	for _, c := range []struct {
		config ring.HotKeysConfig
		want   string
	}{
		{ring.HotKeysConfig{Threshold: -0.1}, "HotKeysConfig.Threshold is -0.1"},
		{ring.HotKeysConfig{Threshold: 0.6}, "HotKeysConfig.Threshold is 0.6"},
		{ring.HotKeysConfig{Threshold: 0.00001}, "HotKeysConfig.Threshold is 1e-05"},
		{ring.HotKeysConfig{Threshold: math.NaN()}, "HotKeysConfig.Threshold is NaN"},
		{ring.HotKeysConfig{Window: -1}, "HotKeysConfig.Window is -1"},
		{ring.HotKeysConfig{Window: 1000}, "HotKeysConfig.Window is 1000: must be 1600"},
		{ring.HotKeysConfig{Window: 1<<30 + 1}, "HotKeysConfig.Window"},
	} {
		_, err := ring.NewHotKeys(c.config)
		require.ErrorIs(t, err, ring.ErrInvalid)
		require.ErrorContains(t, err, c.want)
		_, err = ring.NewSpread(newRing(t), ring.SpreadConfig{Hot: c.config})
		require.ErrorContains(t, err, c.want)
	}
	for _, copies := range []int{-1, 1, 17} {
		_, err := ring.NewSpread(newRing(t), ring.SpreadConfig{Copies: copies})
		require.ErrorIs(t, err, ring.ErrInvalid)
		require.ErrorContains(t, err, fmt.Sprintf("SpreadConfig.Copies is %d", copies))
	}
}

func TestHotKeysRecordDoesNotAllocate(t *testing.T) {
	h, err := ring.NewHotKeys(ring.HotKeysConfig{})
	require.NoError(t, err)
	rare := keys(5000)
	i := 0
	require.Zero(t, testing.AllocsPerRun(1000, func() {
		h.Record(rare[i%len(rare)])
		i++
	}))
}

// Requests for the hot key go to all its owners equally, and those for other keys
// to their owner.
func TestSpreadDistributesAHotKey(t *testing.T) {
	r := newRing(t, makeNodes(20)...)
	s, err := ring.NewSpread(r, ring.SpreadConfig{Copies: 4, Hot: ring.HotKeysConfig{Window: 5000}})
	require.NoError(t, err)
	count := map[string]int{}
	for _, key := range keys(4000) {
		name, ok := s.Pick("popular")
		require.True(t, ok)
		count[name]++
		picked, _ := s.Pick(key)
		owner, _ := r.Owner(key)
		require.Equal(t, owner, picked)
	}
	all := s.Owners(nil, "popular")
	require.Equal(t, r.Owners(nil, "popular", 4), all)
	require.Len(t, count, 4)
	for _, name := range all {
		require.InDelta(t, 1000, count[name], 100, name)
	}
	require.True(t, s.HotKeys().Hot("popular"))
}

// Pick must return one of the Owners before, while and after the key is hot.
// Otherwise a reader of all Owners misses what was written to the picked node.
func TestSpreadPicksOneOfTheOwners(t *testing.T) {
	s, err := ring.NewSpread(newRing(t, makeNodes(9)...), ring.SpreadConfig{Hot: ring.HotKeysConfig{Window: 1600}})
	require.NoError(t, err)
	owners := s.Owners(nil, "popular")
	for i := range 20_000 {
		if i < 5000 || i > 15_000 {
			picked, _ := s.Pick("popular")
			require.Contains(t, owners, picked)
		}
		s.Pick(fmt.Sprint("other ", i%500))
	}
	require.Equal(t, owners, s.Owners(nil, "popular"))
}

func TestSpreadWithFewerNodesThanCopies(t *testing.T) {
	r := newRing(t)
	s, err := ring.NewSpread(r, ring.SpreadConfig{Hot: ring.HotKeysConfig{Window: 1600}})
	require.NoError(t, err)
	for range 100 {
		_, ok := s.Pick("popular")
		require.False(t, ok)
	}
	require.NoError(t, r.Add(makeNodes(2)...))
	seen := map[string]bool{}
	for range 100 {
		name, ok := s.Pick("popular")
		require.True(t, ok)
		seen[name] = true
	}
	require.Len(t, seen, 2)
}

func TestSpreadIsSafeForConcurrentUse(t *testing.T) {
	s, err := ring.NewSpread(newRing(t, makeNodes(9)...), ring.SpreadConfig{Hot: ring.HotKeysConfig{Window: 1600}})
	require.NoError(t, err)
	var wg sync.WaitGroup
	for worker := range 4 {
		wg.Go(func() {
			for i := range 5000 {
				s.Pick([]string{"popular", fmt.Sprint(worker, i)}[i%2])
				if i%500 == 0 {
					for range s.HotKeys().Keys() {
						break
					}
				}
			}
		})
	}
	wg.Wait()
	require.True(t, s.HotKeys().Hot("popular"))
}

func TestSpreadDistributesKeysThatAreReadTogether(t *testing.T) {
	r, err := ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"})
	require.NoError(t, err)
	s, err := ring.NewSpread(r, ring.SpreadConfig{Hot: ring.HotKeysConfig{Threshold: 0.1, Window: 200}})
	require.NoError(t, err)
	picks := map[string]int{}
	for i := range 400 {
		for _, key := range []string{"header", "menu", "footer"} {
			if node, _ := s.Pick(key); i >= 100 {
				picks[key+" on "+node]++
			}
		}
	}
	require.Len(t, picks, 9)
	for pick, n := range picks {
		require.Equal(t, 100, n, pick)
	}
}
