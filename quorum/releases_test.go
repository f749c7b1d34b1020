package quorum_test

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

// updateCart reads the key "k", and replaces its values.
func (c *world) updateCart(via, value string) error {
	ctx := c.within(5 * time.Second)
	_, seen, err := c.carts[via].Get(ctx, "k")
	if err != nil {
		return err
	}
	return c.carts[via].Put(ctx, "k", []byte(value), seen)
}

func (c *world) namesInClock() int {
	_, seen := c.cart("client")
	return seen.Len()
}

// atIntervals starts n calls that do not wait for each other, and waits for all of them.
func atIntervals(n int, interval time.Duration, call func(i int)) {
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { call(i) })
		time.Sleep(interval)
	}
	calls.Wait()
}

// The records for the silent owner fill the background.
func TestABusyKeyWorksWhileAnOwnerIsSilent(t *testing.T) {
	simulateClient(t, quorum.Config{Background: 16}, farLinks, func(t *testing.T, c *world, _ *filter) {
		c.isolate("c")
		atIntervals(150, time.Second/30, func(i int) { assert.NoError(t, c.updateCart("client", key(i))) })
		require.LessOrEqual(t, c.namesInClock(), 8, "four names for each owner that answers")
		c.Heal()
		c.wait(3 * quorum.DefaultTimeout)
		for _, name := range abc {
			require.Zero(t, quorum.ReservationsOf(c.carts[name], "k"), name)
		}
	})
}

// An unused request keeps a goroutine, its value, and one of the calls that all services share for a peer.
func TestBackgroundLimitsTheUnusedRequestsOfSiblings(t *testing.T) {
	const (
		background = 8
		interval   = 20 * time.Millisecond
		deadline   = 400 * time.Millisecond
		inProgress = int(deadline / interval) // writes, at most
		// The writes in progress can pass the limit, and later ones can ask as a last resort.
		limit = background + 2*inProgress
	)
	tests := map[string]struct {
		isolated string
		want     error
	}{
		"an owner is silent":  {isolated: "c"},
		"the node is cut off": {isolated: "client", want: quorum.ErrUncertain},
	}
	links := sim.Faults{Delay: sim.Constant(40 * time.Millisecond)}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			simulateClient(t, quorum.Config{Background: background}, links, func(t *testing.T, c *world, f *filter) {
				c.isolate(test.isolated)
				atIntervals(80, interval, func(i int) {
					assert.ErrorIs(t, c.carts["client"].Put(c.within(deadline), key(i), nil, nothingSeen), test.want)
					for _, owner := range abc {
						assert.LessOrEqual(t, f.callsForDots(owner), limit, owner)
					}
				})
				require.GreaterOrEqual(t, f.callsForDots("c"), background)
				c.wait(2 * quorum.DefaultTimeout)
				require.Zero(t, f.callsForDots("c"))
			})
		})
	}
}

// No Transport limits the requests that a node makes to itself.
func TestBackgroundLimitsTheUnusedRequestsToTheOwnDisk(t *testing.T) {
	const writes = 150
	links := sim.Faults{Delay: sim.Constant(40 * time.Millisecond)}
	simulateClient(t, quorum.Config{Background: 4, MaxHintBytes: 1}, links, func(t *testing.T, c *world, _ *filter) {
		c.faultsOf("c").readDelay.Store(int64(quorum.DefaultTimeout))
		before := runtime.NumGoroutine()
		atIntervals(writes, 5*time.Millisecond, func(i int) {
			assert.NoError(t, c.carts["c"].Put(t.Context(), key(i), nil, nothingSeen))
		})
		c.wait(quorum.DefaultTimeout / 4) // idle goroutines end
		require.Less(t, runtime.NumGoroutine()-before, writes, "not each write may keep a goroutine")
		c.faultsOf("c").readDelay.Store(0)
		c.wait(quorum.DefaultTimeout)
	})
}

func TestAWriteAsksAFullOwnerAsALastResort(t *testing.T) {
	const timeout = time.Second
	tests := map[string]struct {
		ofA      fate
		min, max time.Duration
	}{
		"the other owner fails":           {ofA: requestLost, max: timeout / 10},
		"the other owner does not answer": {ofA: unanswered, min: timeout / 4, max: timeout * 3 / 4},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			simulateClient(t, quorum.Config{Background: 1, Timeout: timeout}, nearLinks, func(t *testing.T, c *world, f *filter) {
				// The releases of this write keep b and c full for one timeout.
				f.set(func(call filteredCall) fate {
					if call.kind == releaseSibling && call.to != "a" {
						return unanswered
					}
					if call.kind == prepareSibling {
						return requestLost
					}
					return delivered
				})
				require.ErrorIs(t, c.carts["client"].Put(t.Context(), "other", nil, nothingSeen), quorum.ErrUncertain)
				c.wait(timeout / 2)

				f.set(func(call filteredCall) fate {
					if call.kind == prepareSibling && call.to == "a" {
						return test.ofA
					}
					return delivered
				})
				began := time.Now()
				require.NoError(t, c.putCart("client", "v", nothingSeen))
				require.WithinRange(t, time.Now(), began.Add(test.min), began.Add(test.max))
			})
		})
	}
}
