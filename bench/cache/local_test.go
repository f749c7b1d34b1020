// Package cache_test compares package cache with groupcache and otter. Keys have 8 bytes, and values
// 1 KiB. All caches have room for the same number of entries, and a load costs nothing. The entries of
// Parley and otter expire after an hour, and those of groupcache never.
package cache_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/golang/groupcache"
	"github.com/maypok86/otter/v2"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
)

const keySize, valueSize = 8, 1024

func keyOf(n uint64) string { return fmt.Sprintf("%0*d", keySize, n) }

type (
	loadFunc = func(ctx context.Context, key string) ([]byte, error)
	getFunc  = func(key string) error
)

func loadValue(context.Context, string) ([]byte, error) { return make([]byte, valueSize), nil }

// Each has room for the same number of entries.
var localCaches = []struct {
	name  string
	start func(b *testing.B, entries int, load loadFunc) getFunc
}{
	{"parley", func(b *testing.B, entries int, load loadFunc) getFunc {
		return startParley(b, cache.Config{Load: load, MaxBytes: int64(entries) * (keySize + valueSize + 160)})
	}},
	{"otter", func(_ *testing.B, entries int, load loadFunc) getFunc {
		c := otter.Must(&otter.Options[string, []byte]{MaximumSize: entries, ExpiryCalculator: otter.ExpiryWriting[string, []byte](time.Hour)})
		return func(key string) error {
			_, err := c.Get(context.Background(), key, otter.LoaderFunc[string, []byte](load))
			return err
		}
	}},
	{"groupcache", func(_ *testing.B, entries int, load loadFunc) getFunc {
		return startGroup(fmt.Sprint(rand.Uint64()), int64(entries)*(keySize+valueSize), load)
	}},
}

func startParley(b *testing.B, config cache.Config) getFunc {
	config.TTL = time.Hour
	c, err := cache.Start(config)
	require.NoError(b, err)
	b.Cleanup(func() { c.Close() })
	return func(key string) error {
		_, err := c.Get(context.Background(), key)
		return err
	}
}

func startGroup(name string, bytes int64, load loadFunc) getFunc {
	group := groupcache.NewGroup(name, bytes, groupcache.GetterFunc(func(ctx context.Context, key string, sink groupcache.Sink) error {
		value, err := load(ctx, key)
		if err != nil {
			return err
		}
		return sink.SetBytes(value)
	}))
	return func(key string) error {
		var view groupcache.ByteView
		return group.Get(context.Background(), key, groupcache.ByteViewSink(&view))
	}
}

func loadKeys(b *testing.B, get getFunc) (keys [4096]string) {
	for i := range keys {
		keys[i] = keyOf(uint64(i))
		require.NoError(b, get(keys[i]))
	}
	return keys
}

func BenchmarkLocalHit(b *testing.B) {
	for _, goroutines := range []int{1, 64} {
		for _, c := range localCaches {
			b.Run(fmt.Sprintf("goroutines=%d/impl=%s", goroutines, c.name), func(b *testing.B) {
				get := c.start(b, 10_000, loadValue)
				readInParallel(b, goroutines, get, loadKeys(b, get))
			})
		}
	}
}

// BenchmarkMisses times 200,000 reads from a new cache that has room for 2,000 of 100,000 keys.
func BenchmarkMisses(b *testing.B) {
	reads := uint64(200_000)
	if testing.Short() {
		reads = 1000
	}
	for _, trace := range []struct {
		name string
		key  func(i, zipf uint64) uint64
	}{
		{"zipf", func(_, zipf uint64) uint64 { return zipf }},
		{"zipf-and-scans", func(i, zipf uint64) uint64 {
			if i%15_000 < 5000 {
				return 1e6 + i
			}
			return zipf
		}},
		{"moving-zipf", func(i, zipf uint64) uint64 { return zipf + i/20_000*1e5 }},
		{"loop", func(i, _ uint64) uint64 { return i % 2500 }},
	} {
		for _, c := range localCaches {
			b.Run("keys="+trace.name+"/impl="+c.name, func(b *testing.B) {
				loads, value := 0, make([]byte, valueSize)
				for b.Loop() {
					get := c.start(b, 2000, func(context.Context, string) ([]byte, error) {
						loads++
						return value, nil
					})
					zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 1, 99_999)
					for i := range reads {
						if err := get(keyOf(trace.key(i, zipf.Uint64()))); err != nil {
							b.Fatal(err)
						}
					}
				}
				b.ReportMetric(100*float64(loads)/float64(reads)/float64(b.N), "%misses")
			})
		}
	}
}

// BenchmarkAbsentKey reads a key that does not exist 100 times. Only Parley remembers that it is absent.
func BenchmarkAbsentKey(b *testing.B) {
	for _, c := range localCaches {
		b.Run("reads=100/impl="+c.name, func(b *testing.B) {
			loads, key := 0, uint64(0)
			get := c.start(b, 2000, func(context.Context, string) ([]byte, error) {
				loads++
				return nil, cache.ErrNotFound
			})
			for b.Loop() {
				key++
				for range 100 {
					_ = get(keyOf(key))
				}
			}
			b.ReportMetric(float64(loads)/float64(b.N), "loads/op")
		})
	}
}
