package mixed

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

const valuePrefix = "value-"

var keys = []string{"x", "y"}

// Three replicas draw their release for each action. Their clocks disagree, and their deltas arrive
// late, repeatedly or never.
func TestRegistersInAMapConvergeBetweenReleases(t *testing.T) {
	old := startReleased(t)
	sim.Seeds(t, 100, func(t *testing.T, seed uint64) {
		h := &history{
			t: t, random: rand.New(rand.NewPCG(seed, 0)), old: old,
			highest: map[string]vclock.Stamp{}, mustShow: map[string]vclock.Stamp{},
		}
		for step := range 60 {
			h.step(step)
		}
		h.checkShrinks(h.checkConverges())
	})
}

type history struct {
	t        *testing.T
	random   *rand.Rand
	old      release
	replicas [3]result
	deltas   [][]byte

	removed  []string                // the values that a replica has shown when it removed their key
	highest  map[string]vclock.Stamp // of all writes of a key
	mustShow map[string]vclock.Stamp // the highest stamp, unless a removal may have seen its write
}

func (h *history) step(step int) {
	i, key := h.random.IntN(len(h.replicas)), keys[h.random.IntN(len(keys))]
	r, peer := &h.replicas[i], h.replicas[h.random.IntN(len(h.replicas))]
	drawn := []release{h.old, checkout}[h.random.IntN(2)]
	name := fmt.Sprint("web-", i)
	switch dice := h.random.IntN(20); {
	case dice < 8 || len(h.deltas) == 0:
		w := write{vclock.Stamp(1 + step + h.random.IntN(20)), fmt.Sprint(valuePrefix, step)}
		*r = drawn(h.t, request{Replica: name, State: r.State, Action: set, Key: key, Write: w})
		h.deltas = append(h.deltas, r.Delta)
		require.Equal(h.t, w.Value, r.Shown[key].Value)
		if stamp := r.Shown[key].Stamp; stamp > h.highest[key] {
			h.highest[key], h.mustShow[key] = stamp, stamp
		}
	case dice < 10:
		h.removed = append(h.removed, r.Shown[key].Value)
		delete(h.mustShow, key)
		*r = drawn(h.t, request{Replica: name, State: r.State, Action: remove, Key: key})
		h.deltas = append(h.deltas, r.Delta)
	case dice < 17:
		*r = h.merge(r.State, h.deltas[h.random.IntN(len(h.deltas))])
	default:
		missing := drawn(h.t, request{State: peer.State, Action: since, Other: r.State}).Delta
		*r = h.merge(r.State, missing)
	}
}

// merge requires that both releases get the same state.
func (h *history) merge(state, other []byte) result {
	q := request{State: state, Action: merge, Other: other}
	merged := checkout(h.t, q)
	require.Equal(h.t, h.old(h.t, q).State, merged.State)
	return merged
}

func (h *history) checkConverges() (all result) {
	for _, r := range h.replicas {
		all = h.merge(all.State, r.State)
	}
	var fromDeltas result
	for _, i := range h.random.Perm(len(h.deltas)) {
		fromDeltas = h.merge(fromDeltas.State, h.deltas[i])
	}
	require.Equal(h.t, all.State, fromDeltas.State)
	for key, stamp := range h.mustShow {
		require.Equal(h.t, stamp, all.Shown[key].Stamp, "the latest write of %s is lost", key)
	}
	for _, w := range all.Shown {
		require.False(h.t, slices.Contains(h.removed, w.Value), "the removed %s is shown", w.Value)
	}
	return all
}

// checkShrinks writes each key once with the checkout. A peer of either release then has only those values.
func (h *history) checkShrinks(all result) {
	peer := all
	for _, key := range keys {
		all = checkout(h.t, request{Replica: "web-0", State: all.State, Action: set, Key: key, Write: write{1, valuePrefix + "last"}})
		peer = h.merge(peer.State, all.Delta)
	}
	require.Equal(h.t, all.State, peer.State)
	require.Equal(h.t, len(keys), bytes.Count(peer.State, []byte(valuePrefix)))
}
