package quorum_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

const maxReservations = 64 // see reservations.go

// With this configuration, reservations soon cease to be recent, and no hint fits.
var withoutHints = quorum.Config{Timeout: 20 * time.Millisecond, MaxHintBytes: 1}

// onlyAPrepares lets a prepare each write. Its repair copies no records.
func onlyAPrepares(call filteredCall) fate {
	if call.kind == prepareSibling && call.to != "a" || call.kind == fetchRecords && call.from == "a" {
		return requestLost
	}
	return delivered
}

// loseReleases makes n writes that fail, and leave a reservation at a. It leaves the filter at onlyAPrepares.
func (c *world) loseReleases(f *filter, n int) {
	f.set(func(call filteredCall) fate {
		switch {
		case call.to == "a" && call.kind == prepareSibling:
			return replyLost
		case call.kind == releaseSibling:
			return requestLost
		}
		return onlyAPrepares(call)
	})
	for range n {
		require.ErrorIs(c.T(), c.putCart("client", "failed", nothingSeen), quorum.ErrUncertain)
		c.wait(c.config.Timeout)
	}
	f.set(onlyAPrepares)
}

// One of the reservations that a drops is that of a value which only b and c have.
func TestTheLimitOfReservationsLosesNoValue(t *testing.T) {
	for _, lostBefore := range []int{0, 1, maxReservations - 1, maxReservations} {
		t.Run(fmt.Sprintf("after %d lost releases", lostBefore), func(t *testing.T) {
			simulateClient(t, withoutHints, nearLinks, func(t *testing.T, c *world, f *filter) {
				c.loseReleases(f, lostBefore)
				f.set(func(call filteredCall) fate {
					if call.bringsRecordsTo("a") {
						return requestLost
					}
					return onlyAPrepares(call)
				})
				require.NoError(t, c.putCart("client", "first", nothingSeen))
				c.loseReleases(f, maxReservations-1-lostBefore%maxReservations)
				require.Equal(t, maxReservations, quorum.ReservationsOf(c.carts["a"], "k"))

				for _, value := range []string{"second", "third"} {
					require.NoError(t, c.putCart("client", value, nothingSeen))
					c.wait(c.config.Timeout)
					require.Zero(t, quorum.ReservationsOf(c.carts["a"], "k"))
				}
				c.requireCart("b", "first second third")
				f.set(deliverAll)
				c.wait(3 * time.Second)
				c.requireEqualOwners(3, abc...)
				c.requireCart("a", "first second third")
			})
		})
	}
}

// This test bounds a known fault: see "Old keys" at Siblings.
func TestALostReleaseCostsAtMostOneName(t *testing.T) {
	for _, lost := range []int{maxReservations, 2*maxReservations + 10} {
		t.Run(fmt.Sprint(lost, " lost releases"), func(t *testing.T) {
			simulateClient(t, withoutHints, nearLinks, func(t *testing.T, c *world, f *filter) {
				for i := range lost {
					c.loseReleases(f, 1)
					require.NoError(t, c.updateCart("client", key(i)))
					require.LessOrEqual(t, quorum.ReservationsOf(c.carts["a"], "k"), maxReservations)
					c.wait(c.config.Timeout)
				}
				names := c.namesInClock()
				require.LessOrEqual(t, names, lost)
				for i := range 20 {
					require.NoError(t, c.updateCart("client", key(i)))
				}
				require.Equal(t, names, c.namesInClock(), "writes without a loss add no name")
			})
		})
	}
}

func TestAnOwnerWithAFullDiskUsesUpNoNames(t *testing.T) {
	simulateClient(t, withoutHints, nearLinks, func(t *testing.T, c *world, _ *filter) {
		c.failing.Store("a", "Put")
		for i := range 2*maxReservations + 1 {
			require.NoError(t, c.updateCart("client", key(i)))
		}
		require.Equal(t, maxReservations, quorum.ReservationsOf(c.carts["a"], "k"))
		require.Equal(t, 2, c.namesInClock(), "one name of a, and one of the owner that has taken over")
	})
}
