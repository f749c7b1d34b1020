package quorum_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

// No link and no disk loses anything. Callers cancel their writes at any moment, and then a burst
// reaches a node that is alone.
func TestSimulationCallersOfSiblings(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Faults: nearLinks}, func(w *sim.World) {
			random := w.Rand("callers")
			config := siblings(quorum.Config{RepairInterval: 100 * time.Millisecond, Background: 4 << random.IntN(3)})
			c := newWorld(w, config, abc...)
			writes := newSiblingWrites(c)
			c.join("a", "b", "c", "client")
			for _, name := range abc {
				c.faultsOf(name).writeDelay.Store(random.Int64N(int64(5 * time.Millisecond)))
			}
			c.cancelWrites(writes, random)
			c.burstAlone(writes, random)
			c.Heal()
			c.wait(5 * time.Second)
			writes.check("b")
		})
	})
}

// cancelWrites writes one key through an owner and through a client. The writes do not overlap, and a
// hint would be delivered before the next one.
func (c *world) cancelWrites(writes *siblingWrites, random *rand.Rand) {
	for i := range 30 {
		ctx, cancel := context.WithCancel(c.T().Context())
		time.AfterFunc(time.Duration(random.Int64N(int64(8*time.Millisecond))), cancel)
		writes.write(ctx, c.carts[[]string{"a", "client", "client"}[random.IntN(3)]], "k", fmt.Sprintf("<%d>", i))
		c.wait(c.config.RepairInterval + 20*time.Millisecond)
	}
	_, seen := c.cart("b")
	assert.LessOrEqual(c.T(), seen.Len(), len(abc), `invariant "cancelled writes add no names"`)
}

// burstAlone sends more writes of one key than Background to a node that is cut off.
func (c *world) burstAlone(writes *siblingWrites, random *rand.Rand) {
	const invariant = `invariant "a burst blocks no node"`
	t, carts := c.T(), c.carts["a"]
	c.isolate("a")
	c.wait(3 * time.Second)
	began := time.Now()
	var burst sync.WaitGroup
	for i := range 2*c.config.Background + random.IntN(quorum.MaxSiblings-2*c.config.Background) {
		time.Sleep(time.Duration(1 + random.Int64N(int64(50*time.Microsecond))))
		value := fmt.Sprintf("<%d>", i)
		burst.Go(func() {
			err := carts.Put(t.Context(), "burst", []byte(value), nothingSeen)
			assert.NoError(t, err, invariant)
			writes.noteWrite("burst", value, nil, err)
		})
	}
	_, _, err := carts.Get(t.Context(), "another key")
	assert.NoError(t, err, invariant)
	burst.Wait()
	assert.Less(t, time.Since(began), quorum.DefaultTimeout/2, invariant)
}

func TestAWriteThatEndsInAPartitionIsDeliveredLater(t *testing.T) {
	for _, test := range []struct {
		name      string
		partition time.Duration // before the write
		cancels   bool
	}{
		{"a deadline at its start", 0, false},
		{"a deadline after the node has noticed it", 5 * time.Second, false},
		{"a cancellation after the node has noticed it", 5 * time.Second, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulateClient(t, quorum.Config{}, nearLinks, func(t *testing.T, c *world, _ *filter) {
				c.isolate("client")
				c.wait(test.partition)
				ctx, cancel := context.WithCancel(c.within(200 * time.Millisecond))
				defer cancel()
				if test.cancels {
					time.AfterFunc(100*time.Millisecond, cancel)
				}
				require.ErrorIs(t, c.carts["client"].Put(ctx, "k", []byte("v"), nothingSeen), quorum.ErrUncertain)
				c.Heal()
				c.wait(5 * time.Second)
				c.requireCart("a", "v")
			})
		})
	}
}

func TestAHangingDiskKeepsABoundedNumberOfPrepares(t *testing.T) {
	const background = 4
	simulate(t, siblings(quorum.Config{Background: background}), func(t *testing.T, c *world) {
		for i := range 10 * background {
			require.NoError(t, c.carts["a"].Put(t.Context(), key(i), nil, nothingSeen))
		}
		c.isolate("a")
		disk := c.faultsOf("a")
		disk.readDelay.Store(int64(time.Minute))
		disk.reads.Store(0)
		for i := range 10 * background {
			require.ErrorIs(t, c.carts["a"].Put(c.within(time.Millisecond), key(i), nil, nothingSeen), quorum.ErrQuorum)
		}
		require.EqualValues(t, background, disk.reads.Load())
		disk.readDelay.Store(0)
		c.wait(time.Minute)
	})
}
