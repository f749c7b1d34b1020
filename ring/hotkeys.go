package ring

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/internal/opaque"
	"github.com/parley-go/parley/internal/validate"
)

// HotKeysConfig says which keys are hot. The zero value is a good default.
type HotKeysConfig struct {
	// Threshold is the share of all requests from which a key is hot: 0.0001 to
	// 0.5, default 0.01. Memory grows with 1/Threshold; the default takes 13 KB.
	Threshold float64
	// Window is the number of requests after which all counts are halved:
	// 16/Threshold to 1<<30, default 1,000/Threshold. With a longer window, keys
	// become hot and cold more slowly, and a short burst has less effect.
	Window int
}

// HotKeys finds the keys that receive a large share of all requests. It needs the
// same memory for any number of keys.
//
// A key whose share stays above the threshold becomes hot within two windows,
// mostly within one. It becomes cold again within a few windows after its share has
// fallen below half the threshold. A key whose share was never above half the
// threshold is never hot. Windows are counted in requests, not in time, so that the
// same requests always give the same result.
//
// All methods are safe for concurrent use. The algorithm is Space-Saving (Metwally,
// Agrawal and El Abbadi, ICDT 2005) on buckets of eight counters.
type HotKeys struct {
	OpaqueHotKeys opaque.Field // always nil; makes an encoder fail that would lose the state

	hotThreshold uint32 // a key is hot from this count on
	window       int

	hot atomic.Pointer[map[uint64]hotKey] // by hash; the map is replaced, never changed

	mu           sync.Mutex
	buckets      [][8]counter // guarded by mu
	sinceHalving int          // requests since the counts were halved; guarded by mu
	total        int          // count of all requests, halved like the others; guarded by mu
}

// A counter counts the requests for one key.
type counter struct {
	hash  uint64
	count uint32 // at least the number of requests for the key
	error uint32 // count is too high by at most this much
}

// guaranteed returns how many requests there were at least.
func (c *counter) guaranteed() uint32 { return c.count - c.error }

type hotKey struct {
	key   string
	share float64        // of all requests, when it was last estimated
	picks *atomic.Uint64 // decides which node a Spread picks next
}

// NewHotKeys returns a HotKeys that has counted nothing yet.
//
// Errors: [ErrInvalid].
func NewHotKeys(c HotKeysConfig) (*HotKeys, error) {
	c.Threshold = cmp.Or(c.Threshold, 0.01)
	check := validate.New(ErrInvalid, "HotKeysConfig")
	check.Field(c.Threshold >= 0.0001 && c.Threshold <= 0.5, "Threshold", c.Threshold, "0.0001 to 0.5")
	if err := check.Err(); err != nil {
		return nil, err
	}
	c.Window = cmp.Or(c.Window, int(1000/c.Threshold))
	least := int(16 / c.Threshold)
	check.Field(c.Window >= least && c.Window <= 1<<30, "Window", c.Window, fmt.Sprintf("%d (16/Threshold) to %d", least, 1<<30))
	if err := check.Err(); err != nil {
		return nil, err
	}
	h := &HotKeys{
		hotThreshold: uint32(c.Threshold * float64(c.Window)),
		window:       c.Window,
		buckets:      make([][8]counter, int(1/c.Threshold)+1),
	}
	h.hot.Store(&map[uint64]hotKey{})
	return h, nil
}

// Record counts a request for a key and reports whether the key is hot. Record
// never blocks: if another goroutine is counting, it skips the request.
func (h *HotKeys) Record(key string) bool { return h.record(key) != nil }

// record is Record, but returns the counter of picks of a hot key, and otherwise nil.
func (h *HotKeys) record(key string) *atomic.Uint64 {
	hash := Hash(key)
	if h.mu.TryLock() {
		h.count(hash, key)
		h.mu.Unlock()
	}
	return h.picks(hash)
}

// Hot reports whether a key is hot, without counting a request.
func (h *HotKeys) Hot(key string) bool { return h.picks(Hash(key)) != nil }

func (h *HotKeys) picks(hash uint64) *atomic.Uint64 { return (*h.hot.Load())[hash].picks }

// Keys yields the hot keys with their shares of all requests, the hottest first.
// Shares are estimated when a key becomes hot and at the end of every window. There
// are at most 4/Threshold hot keys.
func (h *HotKeys) Keys() iter.Seq2[string, float64] {
	hot := *h.hot.Load()
	keys := make([]hotKey, 0, len(hot))
	for _, k := range hot { // any order: sorted below
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b hotKey) int {
		return cmp.Or(cmp.Compare(b.share, a.share), cmp.Compare(a.key, b.key))
	})
	return func(yield func(string, float64) bool) {
		for _, k := range keys {
			if !yield(k.key, k.share) {
				return
			}
		}
	}
}

// count counts one request. A key without a counter takes over the lowest counter
// of its bucket, together with its count, because the key may have had that many
// requests before.
func (h *HotKeys) count(hash uint64, key string) {
	if h.sinceHalving++; h.sinceHalving > h.window {
		h.halveCounts()
	}
	h.total++
	i, _ := bits.Mul64(hash, uint64(len(h.buckets)))
	bucket := &h.buckets[i]
	c := &bucket[0]
	for i := range bucket {
		if bucket[i].hash == hash {
			c = &bucket[i]
			break
		}
		if bucket[i].count < c.count {
			c = &bucket[i]
		}
	}
	if c.hash != hash {
		*c = counter{hash: hash, count: c.count, error: c.count}
	}
	c.count++
	if c.guaranteed() == h.hotThreshold {
		hot := maps.Clone(*h.hot.Load())
		hot[hash] = hotKey{strings.Clone(key), h.share(c), cmp.Or(hot[hash].picks, new(atomic.Uint64))}
		h.hot.Store(&hot)
	}
}

func (h *HotKeys) share(c *counter) float64 { return float64(c.guaranteed()) / float64(h.total) }

// halveCounts halves all counts. A key stops being hot if its new count is below half of
// hotThreshold.
func (h *HotKeys) halveCounts() {
	old := *h.hot.Load()
	hot := make(map[uint64]hotKey, len(old))
	h.sinceHalving, h.total = 1, h.total/2
	for b := range h.buckets {
		for i := range h.buckets[b] {
			c := &h.buckets[b][i]
			c.count /= 2
			c.error = min(c.count, (c.error+1)/2) // rounded up, so that guaranteed is never too high
			k, wasHot := old[c.hash]
			if wasHot && c.guaranteed() >= h.hotThreshold/2 {
				hot[c.hash] = hotKey{k.key, h.share(c), k.picks}
			}
		}
	}
	h.hot.Store(&hot)
}
