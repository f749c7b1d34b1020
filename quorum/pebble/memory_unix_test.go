//go:build unix

package pebble

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestACacheLargerThanTheMachineBecomesSmaller(t *testing.T) {
	c, written := newEntryCache(math.MaxInt64), entryOf("k", record("v"))
	c.set("k", written)
	e, err := c.get("k", nil)
	require.NoError(t, err)
	require.Equal(t, written, e)
	require.NoError(t, c.free())
}
