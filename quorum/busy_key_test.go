package quorum_test

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

const onlyReadersReplace = "only a reader replaces a value"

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
	busy := &busyKey{
		t: t, seen: map[string]vclock.Clock{}, stored: map[vclock.Dot]string{},
		checked: map[string]bool{}, read: map[string]bool{},
	}
	s.changing = busy.check
	s.join("a", "b", "c", "x", "y")
	for writer := range 3 {
		s.repeat(fmt.Sprint("writer", writer), 20*time.Millisecond, func(_ string, n node, random *rand.Rand) {
			busy.write(n.(*quorum.Siblings), fmt.Sprintf("<%d at %v>", writer, s.Elapsed()), random.IntN(3) > 0)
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

	for i := 0; busy.missing(s.world) != ""; i++ {
		require.Less(t, i, 60, "invariant %q: an owner lacks %s", onlyReadersReplace, busy.missing(s.world))
		s.wait(time.Second)
	}
}

// disturbOwner begins the faults of one owner. Writes ask a first, so it is that owner most often.
func (s *simulation) disturbOwner(f *filter, random *rand.Rand) {
	owner := []string{"a", "a", "a", "b"}[random.IntN(4)]
	lostReleases := []uint32{0, 0, 30, 100}[random.IntN(4)] // percent
	lostReplies := []uint32{0, 20, 40}[random.IntN(3)]
	missesRecords := random.IntN(4) > 0
	f.set(func(call filteredCall) fate {
		percentile := crc32.ChecksumIEEE(append([]byte(call.to), call.request...)) % 100 // the same in each run
		switch {
		case missesRecords && call.bringsRecordsTo(owner):
			return requestLost
		case call.kind == releaseSibling && percentile < lostReleases:
			return requestLost
		case call.kind == prepareSibling && percentile < lostReplies:
			return replyLost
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

	mu      sync.Mutex
	seen    map[string]vclock.Clock // by value: what its writer has read
	stored  map[vclock.Dot]string   // values
	checked map[string]bool         // records
	written []string                // the acknowledged values
	read    map[string]bool         // values
}

func (k *busyKey) write(carts *quorum.Siblings, value string, readFirst bool) {
	var values [][]byte
	var seen vclock.Clock
	if readFirst {
		values, seen, _ = carts.Get(context.Background(), "k") // after an error, the writer has read nothing
	}
	k.mu.Lock()
	k.seen[value] = seen
	for _, v := range values {
		k.read[string(v)] = true
	}
	k.mu.Unlock()
	if carts.Put(context.Background(), "k", []byte(value), seen) == nil {
		k.mu.Lock()
		k.written = append(k.written, value)
		k.mu.Unlock()
	}
}

// check is called before a node stores a record. If its clock covers a dot that any owner has stored,
// the record must have that value, or one whose writer has seen the dot.
func (k *busyKey) check(node string, _ *quorum.Memory, _ string, r quorum.Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.checked[string(r.Value)] || k.t.Failed() {
		return
	}
	k.checked[string(r.Value)] = true
	var set vclock.Siblings[[]byte]
	assert.NoError(k.t, set.UnmarshalBinary(r.Value))
	var replaced vclock.Clock
	var present []vclock.Dot
	for dot, value := range set.All() {
		replaced.Merge(k.seen[string(value)])
		present = append(present, dot)
		if other, ok := k.stored[dot]; ok && other != string(value) {
			k.t.Errorf("invariant %q: %s stores %s with the dot of %s", onlyReadersReplace, node, value, other)
		}
		k.stored[dot] = string(value)
	}
	_, clock := set.Get()
	for dot, value := range k.stored {
		if !replaced.Contains(dot) && clock.Contains(dot) && !slices.Contains(present, dot) {
			k.t.Errorf("invariant %q: %s stores a record that replaces %s", onlyReadersReplace, node, value)
		}
	}
}

// missing returns an acknowledged value that no writer has read and that some owner lacks, or "".
func (k *busyKey) missing(c *world) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, value := range k.written {
		if !k.read[value] && slices.ContainsFunc(abc, func(name string) bool { return !hasValue(c.storages[name], "k", value) }) {
			return value
		}
	}
	return ""
}
