package parley_test

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func TestCounterOfTheExampleRestoresAnySum(t *testing.T) {
	var saved, restored counter
	for _, sum := range []int64{3, math.MaxInt64, math.MinInt64, 0} {
		saved.sum.Store(sum)
		write, err := saved.Snapshot()
		require.NoError(t, err)
		var snapshot bytes.Buffer
		require.NoError(t, write(&snapshot))
		require.NoError(t, restored.Restore(&snapshot))
		require.Equal(t, sum, restored.sum.Load())
	}
}

func TestCounterOfTheExampleAcceptsOnlyNumbers(t *testing.T) {
	for _, command := range []string{"", "3", "add three"} {
		require.Error(t, checkNumber([]byte(command)), command)
	}
	number := make([]byte, 8)
	require.NoError(t, checkNumber(number))
	require.NoError(t, new(counter).Apply([]raft.Command{{Data: number}}))
}
