package quorum_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/vclock"
)

// unusedNames returns a clock with n names that no node has used.
func unusedNames(t *testing.T, first, n int) (clock vclock.Clock) {
	var entries []string
	for i := range n {
		entries = append(entries, fmt.Sprintf(`"%011d":1`, first+i))
	}
	require.NoError(t, clock.UnmarshalJSON([]byte("{"+strings.Join(entries, ",")+"}")))
	return clock
}

// withOldKey runs a test in which the key "k" has the value "old", and a clock with the given number
// of names, as after that many restarts of its owners.
func withOldKey(t *testing.T, names int, test func(t *testing.T, c *world)) {
	t.Run(fmt.Sprint(names, " names"), func(t *testing.T) {
		simulate(t, siblings(quorum.Config{TombstoneLifetime: 30 * time.Second}), func(t *testing.T, c *world) {
			require.NoError(t, c.putCart("a", "old", nothingSeen))
			c.wait(time.Second)
			record, err := c.storages["a"].Get("k")
			require.NoError(t, err)
			var set vclock.Siblings[[]byte]
			require.NoError(t, set.UnmarshalBinary(record.Value))
			set.Delete(unusedNames(t, 0, names-1))
			record.Value, err = set.MarshalBinary()
			require.NoError(t, err)
			for _, name := range abc {
				c.stop(name, false)
				require.NoError(t, c.storages[name].Put("k", record))
			}
			c.restart(abc...)
			c.ready(abc...)
			c.wait(time.Second)
			test(t, c)
		})
	})
}

// replaceCart reads the key "k", and replaces what it has read. It returns the new clock.
func (c *world) replaceCart(via, value string) vclock.Clock {
	c.T().Helper()
	_, seen := c.cart(via)
	require.NoError(c.T(), c.putCart(via, value, seen))
	return c.requireCart(via, value)
}

// healAndRequireCart checks the values of the key "k" after time for hints and repair.
func (c *world) healAndRequireCart(want string) {
	c.T().Helper()
	c.Heal()
	c.wait(5 * time.Second)
	c.requireEqualOwners(3, abc...)
	c.requireCart("c", want)
}

func TestASuccessfulWriteReplacesWhatItHasSeenAtAnyAge(t *testing.T) {
	for _, names := range []int{1023, 1024, 16_384} {
		for _, want := range []string{"", "newer"} {
			withOldKey(t, names, func(t *testing.T, c *world) {
				c.isolate("b")
				seen := c.replaceCart("a", "new")
				c.Heal() // b prepares the write before it has caught up
				if want == "" {
					require.NoError(t, c.carts["b"].Delete(t.Context(), "k", seen))
				} else {
					require.NoError(t, c.putCart("b", want, seen))
				}
				c.healAndRequireCart(want)
			})
		}
	}
}

func TestAnOldKeyTakesWritesOnBothSidesOfAPartition(t *testing.T) {
	withOldKey(t, 1100, func(t *testing.T, c *world) {
		c.isolate("c")
		require.NoError(t, c.putCart("c", "right", c.replaceCart("a", "left")), "with a clock from the other side")
		c.healAndRequireCart("right")
	})
	withOldKey(t, 16_384, func(t *testing.T, c *world) {
		c.isolate("c")
		c.replaceCart("a", "left")
		c.replaceCart("c", "right")
		c.healAndRequireCart("left right")
	})
}

func TestAWriteFailsIfNoReachableOwnerKnowsItsClock(t *testing.T) {
	withOldKey(t, 16_384, func(t *testing.T, c *world) {
		c.isolate("c")
		seen := c.replaceCart("a", "new")
		for _, err := range []error{c.putCart("c", "refused", seen), c.carts["c"].Delete(t.Context(), "k", seen)} {
			require.ErrorIs(t, err, quorum.ErrQuorum)
			require.ErrorContains(t, err, "c: seen names writes that this owner does not know: call Get again")
		}
		require.Zero(t, c.nodes["c"].Stats().Hints)
		c.healAndRequireCart("new")
		require.NoError(t, c.putCart("c", "accepted", seen))
		c.requireCart("a", "accepted")
	})
}

func TestInventedClocksStopGrowingAKey(t *testing.T) {
	for _, tt := range []struct{ names, room int }{{1, 1023}, {1024, 64}, {16_380, 4}} {
		withOldKey(t, tt.names, func(t *testing.T, c *world) {
			require.ErrorIs(t, c.carts["a"].Delete(t.Context(), "k", unusedNames(t, 1e6, tt.room+1)), quorum.ErrQuorum)
			require.NoError(t, c.carts["a"].Delete(t.Context(), "k", unusedNames(t, 2e6, tt.room)))
			require.Equal(t, tt.names+tt.room, c.requireCart("b", "old").Len())
		})
	}
}

func TestAKeyIsYoungAfterItsTombstoneIsRemoved(t *testing.T) {
	withOldKey(t, 1100, func(t *testing.T, c *world) {
		old := c.requireCart("a", "old")
		require.NoError(t, c.carts["a"].Delete(t.Context(), "k", old))
		c.wait(90 * time.Second)
		require.Zero(t, c.requireCart("a", "").Len())
		require.ErrorIs(t, c.putCart("b", "late", old), quorum.ErrQuorum)
		require.Equal(t, 1, c.replaceCart("a", "new").Len())
	})
}

// Concurrent writes could otherwise give the key a clock that cannot be encoded.
func TestAFullKeyRefusesPutAndCanBeDeleted(t *testing.T) {
	withOldKey(t, 60_000, func(t *testing.T, c *world) {
		c.join("client")
		err := c.putCart("client", "refused", nothingSeen)
		require.ErrorIs(t, err, quorum.ErrInvalid)
		require.ErrorContains(t, err, "move the value to another key")
		require.Zero(t, c.nodes["client"].Stats().Hints)
		require.NoError(t, c.carts["a"].Delete(t.Context(), "k", c.requireCart("a", "old")))
		c.requireCart("b", "")
	})
}
