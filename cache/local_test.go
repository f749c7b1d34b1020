package cache_test

import (
	"context"
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
)

func startLocal(t testing.TB, maxBytes int64, valueSize int) *cache.Cache {
	buffer := make([]byte, valueSize, 1<<16)
	c, err := cache.Start(cache.Config{MaxBytes: maxBytes, Load: func(context.Context, string) ([]byte, error) { return buffer, nil }})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func heapBytes() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

func TestHeapStaysWithinTheLimit(t *testing.T) {
	const maxBytes = 3 << 19 // the hash table has just grown, which is the worst case
	for _, size := range []int{0, 1, 1025, 33_000} {
		c := startLocal(t, maxBytes, size)
		before := heapBytes()
		for i := range 2 * maxBytes / (size + 160) {
			_, err := c.Get(t.Context(), fmt.Sprint(i))
			require.NoError(t, err)
		}
		require.InDelta(t, 1, (heapBytes()-before)/maxBytes, 0.3, "values of %d bytes", size)
		require.Positive(t, c.Stats().Evictions)
	}
}

func TestHitAllocatesNothing(t *testing.T) {
	c := startLocal(t, 0, 10)
	require.Zero(t, testing.AllocsPerRun(100, func() { _, _ = c.Get(t.Context(), "key") }))
}

func TestInvalidConfig(t *testing.T) {
	_, err := cache.Start(cache.Config{TTL: 60, MaxBytes: 256, Members: []string{"a"}})
	require.ErrorIs(t, err, cache.ErrInvalid)
	for _, field := range []string{"Load", "TTL is 60ns", "MaxBytes", "Members"} {
		require.ErrorContains(t, err, "Config."+field)
	}
	require.ErrorIs(t, startLocal(t, 0, 0).Set(t.Context(), "key", nil), cache.ErrInvalid)
}

func BenchmarkHit(b *testing.B) {
	c, ctx := startLocal(b, 0, 10), b.Context()
	for b.Loop() {
		_, _ = c.Get(ctx, "key")
	}
}
