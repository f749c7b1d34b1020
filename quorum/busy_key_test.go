package quorum_test

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

// Writes of one key overlap, while an owner misses releases and records until it reaches its limit of
// reservations. Some writers do not read, so a name that is used again too early replaces a value.
func TestSimulationBusyKeyOfSiblings(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		links := sim.Faults{Delay: sim.Exponential(time.Millisecond, 8*time.Millisecond), Drop: 0.005, Duplicate: 0.01, Reorder: 0.02}
		sim.Run(t, sim.Config{Seed: seed, Faults: links}, func(w *sim.World) {
			random := w.Rand("settings")
			config := siblings(quorum.Config{
				Timeout:      100 * time.Millisecond,
				W:            1 + random.IntN(2),
				Background:   []int{1, 4, quorum.DefaultBackground}[random.IntN(3)],
				MaxHintBytes: []int{1, quorum.DefaultMaxHintBytes}[random.IntN(2)],
			})
			s := &simulation{world: newWorld(w, config, abc...), names: []string{"x", "y", "c"}}
			s.checkBusyKey()
		})
	})
}

func (s *simulation) checkBusyKey() {
	t, f := s.T(), s.filterCalls()
	busy := &busyKey{t: t, read: map[string][]string{}, replaceable: map[string]bool{}}
	s.changing = busy.check
	s.join("a", "b", "c", "x", "y")
	for writer := range 3 {
		s.repeat(fmt.Sprint("writer", writer), 20*time.Millisecond, func(_ string, n node, random *rand.Rand) {
			busy.write(n.(*quorum.Siblings), fmt.Sprint(writer, "-", s.Elapsed()), random.IntN(3) > 0)
		})
	}
	random := s.Rand("faults")
	for range 3 {
		s.disturbOwner(f, random)
		time.Sleep(time.Duration(random.Int64N(int64(4 * time.Second))))
		f.set(deliverAll)
		s.endFaults()
	}
	s.stopping.Store(true)
	s.tasks.Wait()

	for i := 0; !busy.isOnAll(s.world); i++ {
		require.Less(t, i, 60, "an owner lacks an acknowledged value")
		s.wait(time.Second)
	}
}

// disturbOwner begins the faults of one owner. Writes ask a first, so it is that owner most often.
func (s *simulation) disturbOwner(f *filter, random *rand.Rand) {
	owner := []string{"a", "a", "a", "b"}[random.IntN(4)]
	lostReleases := []uint32{0, 30, 100}[random.IntN(3)] // percent
	missesRecords := random.IntN(4) > 0
	f.set(func(call filteredCall) fate {
		switch {
		case missesRecords && call.bringsRecordsTo(owner):
			return requestLost
		case call.kind == releaseSibling && crc32.ChecksumIEEE(call.request)%100 < lostReleases: // the same in each run
			return requestLost
		}
		return delivered
	})
	switch random.IntN(10) {
	case 0:
		s.isolate(owner)
	case 1:
		s.failing.Store(owner, "Put")
	case 2:
		s.stop(owner, false)
		s.restart(owner)
	}
}

// A busyKey writes the key "k", and checks each record of it that any owner stores.
type busyKey struct {
	t *testing.T

	mu           sync.Mutex
	read         map[string][]string     // by value: the values that its writer has read
	replaceable  map[string]bool         // the values that the writer of a stored value has read
	acknowledged []string                // values
	all          vclock.Siblings[[]byte] // the merge of all records
}

func (k *busyKey) write(carts *quorum.Siblings, value string, readFirst bool) {
	var seen vclock.Clock
	if readFirst {
		var values [][]byte
		values, seen, _ = carts.Get(context.Background(), "k") // after an error, the writer has read nothing
		k.mu.Lock()
		k.read[value] = strings.Fields(text(values))
		k.mu.Unlock()
	}
	if carts.Put(context.Background(), "k", []byte(value), seen) == nil {
		k.mu.Lock()
		k.acknowledged = append(k.acknowledged, value)
		k.mu.Unlock()
	}
}

// check is called before a node stores a record.
func (k *busyKey) check(node string, _ *quorum.Memory, _ string, r quorum.Record) {
	var set vclock.Siblings[[]byte]
	assert.NoError(k.t, set.UnmarshalBinary(r.Value))
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, value := range valuesOf(set) {
		for _, earlier := range k.read[value] {
			k.replaceable[earlier] = true
		}
	}
	before := slices.Concat(valuesOf(k.all), valuesOf(set))
	k.all.Merge(set)
	after := valuesOf(k.all)
	for _, value := range before {
		if !k.replaceable[value] && !slices.Contains(after, value) {
			k.t.Errorf("invariant %q: %s stores a record after which %s is gone", "only a reader replaces a value", node, value)
			k.replaceable[value] = true // one report is enough
		}
	}
}

// isOnAll reports whether each owner has all acknowledged values that no writer has replaced.
func (k *busyKey) isOnAll(c *world) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range abc {
		var set vclock.Siblings[[]byte]
		if set.UnmarshalBinary([]byte(c.stored(name, "k"))) != nil {
			return false
		}
		has := valuesOf(set)
		if slices.ContainsFunc(k.acknowledged, func(v string) bool { return !k.replaceable[v] && !slices.Contains(has, v) }) {
			return false
		}
	}
	return true
}

func valuesOf(set vclock.Siblings[[]byte]) (values []string) {
	for _, value := range set.All() {
		values = append(values, string(value))
	}
	return values
}
