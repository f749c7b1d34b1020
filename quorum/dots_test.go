package quorum_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheClockOfAnotherKeyReplacesNothing(t *testing.T) {
	simulateFounded(t, 0, abc, func(t *testing.T, c *world) {
		require.NoError(t, c.putValue("a", 0))
		_, ofAnotherKey, err := c.carts["a"].Get(t.Context(), key(0))
		require.NoError(t, err)
		require.NoError(t, c.putCart("a", "new", ofAnotherKey))
		c.requireCart("b", "new old")
	})
}

func TestAClockFromBeforeARestartReplacesOnlyWhatItHasSeen(t *testing.T) {
	simulateFounded(t, 0, abc, func(t *testing.T, c *world) {
		seen := c.requireCart("b", "old")
		c.restartInTurn(abc...)
		require.NoError(t, c.putCart("a", "unread", nothingSeen))
		require.NoError(t, c.putCart("c", "new", seen))
		c.requireCart("b", "new unread")
	})
}

func TestAClockGainsOneNameForEachStartOfAnOwner(t *testing.T) {
	simulateFounded(t, 0, abc, func(t *testing.T, c *world) {
		const starts = 5
		for range starts {
			for i := range 10 {
				for _, via := range abc {
					_, seen := c.cart(via)
					require.NoError(t, c.putCart(via, fmt.Sprint(i), seen))
				}
			}
			c.restartInTurn(abc...)
		}
		require.LessOrEqual(t, c.requireCart("a", "9").Len(), starts*len(abc))
	})
}
