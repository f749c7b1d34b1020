package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/lease"
)

// Package gob drops a field silently if it was renamed.
func TestValuesOfRelease2Load(t *testing.T) {
	requireLoads(t, "version.gob", version{Number: 3, Weights: weights{0.5, -1}})
	requireLoads(t, "checkpoint.gob", checkpoint{
		Leader: lease.Leader{Node: "a", Token: 7}, Weights: weights{1}, SquaredGradients: weights{2},
		Seed: 3, Position: 4, Steps: []step{{Shards: []int{5}, Loss: 6}},
	})
}

func requireLoads[T any](t *testing.T, file string, want T) {
	t.Helper()
	data, err := os.ReadFile("testdata/release2/" + file)
	require.NoError(t, err)
	got, err := decode[T](data)
	require.NoError(t, err)
	require.Equal(t, want, got)
}
