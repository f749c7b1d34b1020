package pbft_test

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTicketsRestoreTheirSnapshot(t *testing.T) {
	for name, sold := range map[string]int{"zero": 0, "one": 1, "largest": math.MaxInt} {
		t.Run(name, func(t *testing.T) {
			from, to := &tickets{sold: sold}, &tickets{sold: 7}
			write, err := from.Snapshot()
			require.NoError(t, err)
			var snapshot bytes.Buffer
			require.NoError(t, write(&snapshot))
			require.NoError(t, to.Restore(&snapshot))
			require.Equal(t, from, to)
		})
	}
}
