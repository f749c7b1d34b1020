package ratelimit_test

import (
	"context"
	"maps"
	"math"
	"net/netip"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

type userID string

var onceAnHour = ratelimit.KeyedConfig{Limit: ratelimit.Per(1, time.Hour)}

// allowFuncs returns the method Allow of a new Keyed and of a new KeyedWindow.
func allowFuncs[K comparable](t *testing.T, config ratelimit.KeyedConfig) map[string]func(K) bool {
	keyed, err := ratelimit.NewKeyed[K](config)
	require.NoError(t, err)
	window, err := ratelimit.NewKeyedWindow[K](config)
	require.NoError(t, err)
	return map[string]func(K) bool{"Keyed": keyed.Allow, "KeyedWindow": window.Allow}
}

// methodCalls has a call of each exported method of an L. Each call returns the method's results.
type methodCalls[L any, K comparable] map[string]func(limiter L, key K) any

func keyedCalls[K comparable]() methodCalls[*ratelimit.Keyed[K], K] {
	other := ratelimit.Per(7, time.Minute)
	return methodCalls[*ratelimit.Keyed[K], K]{
		"Allow":  func(k *ratelimit.Keyed[K], key K) any { return k.Allow(key) },
		"AllowN": func(k *ratelimit.Keyed[K], key K) any { return k.AllowN(time.Now(), key, 2) },
		"Charge": func(k *ratelimit.Keyed[K], key K) any { k.Charge(key, 9); return nil },
		"Decide": func(k *ratelimit.Keyed[K], key K) any { return k.Decide(time.Now(), key, 2) },
		"Level": func(k *ratelimit.Keyed[K], key K) any {
			return ratelimit.AllowAll(time.Now(), 2, k.Level(key), k.Level(key))
		},
		"Refund":        func(k *ratelimit.Keyed[K], key K) any { k.Refund(key); return nil },
		"SetKeyLimit":   func(k *ratelimit.Keyed[K], key K) any { return k.SetKeyLimit(key, other, 7) },
		"SetKeyLimitAt": func(k *ratelimit.Keyed[K], key K) any { return k.SetKeyLimitAt(time.Now(), key, other, 7) },
		"SetLimit":      func(k *ratelimit.Keyed[K], _ K) any { return k.SetLimit(other, 7) },
		"SetLimitAt":    func(k *ratelimit.Keyed[K], _ K) any { return k.SetLimitAt(time.Now(), other, 7) },
		"Stats":         func(k *ratelimit.Keyed[K], _ K) any { return k.Stats() },
		"Take": func(k *ratelimit.Keyed[K], key K) any {
			d, err := k.Take(context.Background(), key, 2)
			return []any{d, err}
		},
		"Wait":  func(k *ratelimit.Keyed[K], key K) any { return k.Wait(context.Background(), key) },
		"WaitN": func(k *ratelimit.Keyed[K], key K) any { return k.WaitN(context.Background(), key, 4) },
	}
}

func windowCalls[K comparable]() methodCalls[*ratelimit.KeyedWindow[K], K] {
	return methodCalls[*ratelimit.KeyedWindow[K], K]{
		"Allow": func(k *ratelimit.KeyedWindow[K], key K) any { return k.Allow(key) },
		"Stats": func(k *ratelimit.KeyedWindow[K], _ K) any { return k.Stats() },
		"Take": func(k *ratelimit.KeyedWindow[K], key K) any {
			d, err := k.Take(context.Background(), key, 2)
			return []any{d, err}
		},
	}
}

// exportedMethods returns the names of the exported methods of an L, in order.
func exportedMethods[L any]() (names []string) {
	for i := range reflect.TypeFor[L]().NumMethod() {
		names = append(names, reflect.TypeFor[L]().Method(i).Name)
	}
	return names
}

// compareMethods requires that each method does the same for a string as for a number, and does not keep the string.
func compareMethods[S, N any, K ~string](t *testing.T, config ratelimit.KeyedConfig,
	newForStrings func(ratelimit.KeyedConfig) (S, error), stringCalls methodCalls[S, K],
	newForNumbers func(ratelimit.KeyedConfig) (N, error), numberCalls methodCalls[N, int],
) {
	require.Equal(t, exportedMethods[S](), slices.Sorted(maps.Keys(stringCalls)), "each method needs a call")
	var limiters []S
	buffers := map[string]weak.Pointer[byte]{}
	for name := range stringCalls {
		runInBubble(t, name, func(t *testing.T) {
			forStrings, err := newForStrings(config)
			require.NoError(t, err)
			forNumbers, err := newForNumbers(config)
			require.NoError(t, err)
			buffer := make([]byte, 64)
			call := func(name, key string) {
				copy(buffer, key)
				got := stringCalls[name](forStrings, K(unsafe.String(&buffer[0], len(key))))
				require.Equal(t, numberCalls[name](forNumbers, len(key)), got, "%s for %q", name, key)
				clear(buffer) // as a server does that reuses it
			}
			call("Allow", "ann")
			call(name, "ann")
			call(name, "beatrice")
			for range 3 {
				call("Take", "ann")
				call("Take", "beatrice")
			}
			call("Stats", "")
			limiters = append(limiters, forStrings)
			buffers[name] = weak.Make(&buffer[0])
		})
	}
	runtime.GC()
	for name, buffer := range buffers {
		require.Nil(t, buffer.Value(), "%s keeps the key", name)
	}
	runtime.KeepAlive(limiters)
}

// Each method has to pass the hash of a string on. A new method fails this test until it has a call.
func TestEveryMethodHashesAStringKey(t *testing.T) {
	config := ratelimit.KeyedConfig{Limit: ratelimit.Per(4, time.Hour), Burst: 4, Name: "users"}
	t.Run("Keyed", func(t *testing.T) {
		compareMethods(t, config, ratelimit.NewKeyed[string], keyedCalls[string](), ratelimit.NewKeyed[int], keyedCalls[int]())
	})
	t.Run("Keyed with a named type", func(t *testing.T) {
		compareMethods(t, config, ratelimit.NewKeyed[userID], keyedCalls[userID](), ratelimit.NewKeyed[int], keyedCalls[int]())
	})
	t.Run("KeyedWindow", func(t *testing.T) {
		compareMethods(t, config, ratelimit.NewKeyedWindow[string], windowCalls[string](), ratelimit.NewKeyedWindow[int], windowCalls[int]())
	})
}

func requireNoAllocation[K comparable](t *testing.T, newKey func(int) K) {
	keys := make([]K, 2000)
	for i := range keys {
		keys[i] = newKey(i)
	}
	for name, allow := range allowFuncs[K](t, ratelimit.KeyedConfig{Limit: ratelimit.Per(10_000, time.Hour), Burst: 10_000, MaxKeys: 100}) {
		next := 0
		require.Zero(t, testing.AllocsPerRun(len(keys)-1, func() { allow(keys[next]); next++ }), "%s[%T]", name, keys[0])
	}
}

func TestNewKeyNeedsNoAllocation(t *testing.T) {
	requireNoAllocation(t, strconv.Itoa)
	requireNoAllocation(t, func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) })
	requireNoAllocation(t, func(i int) int { return i })
}

func requireApart[K comparable](t *testing.T, keys ...K) {
	for name, allow := range allowFuncs[K](t, onceAnHour) {
		for _, key := range keys {
			require.True(t, allow(key), "%s: %#v", name, key)
			require.False(t, allow(key), "%s: %#v", name, key)
		}
	}
}

// The interfaces have equal hashes. So have the structs on processors without AES, or with GODEBUG=cpu.aes=off.
func TestSimilarKeysStayApart(t *testing.T) {
	type route struct{ tenant, user, path string }
	requireApart[any](t, "a", userID("a"), int64(1), uint64(1), nil)
	requireApart(t, route{"a", "", ""}, route{"", "", "a"})
	requireApart(t, "", "\x00", "\x00\x00")
	requireApart(t, 0.0, math.Inf(1))
}

// A new object can get the address of one that was freed.
func TestPointersStayApart(t *testing.T) {
	type connection struct{ _ [100]byte }
	for name, allow := range allowFuncs[*connection](t, onceAnHour) {
		for i := range 200 {
			require.True(t, allow(new(connection)), "%s: connection %d has the bucket of another", name, i)
			if i%50 == 0 {
				runtime.GC()
			}
		}
	}
}

// There are enough keys to notice a hash of 32 bits. With 64 bits, one of 400 million runs fails.
func TestManyStringsStayApart(t *testing.T) {
	k := newKeyed(t, ratelimit.KeyedConfig{Limit: onceAnHour.Limit, MaxKeys: 1_000_000})
	for i := range 300_000 {
		if !k.AllowN(start, strconv.Itoa(i), 1) {
			t.Fatalf("key %d has the bucket of another", i)
		}
	}
}
