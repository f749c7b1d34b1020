package ring_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ring"
)

func TestDeprecatedMethodsOfPlan(t *testing.T) {
	before, err := ring.New(ring.Config{}, ring.Node{Name: "a"})
	require.NoError(t, err)
	after, err := ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"})
	require.NoError(t, err)
	plan, err := ring.NewPlan(ring.Source(before), after, ring.PlanConfig{})
	require.NoError(t, err)
	for _, key := range keys(100) {
		owner, _ := after.Owner(key)
		move, isMoving := plan.Moving(key)
		require.Equal(t, owner == "b", isMoving, key)
		require.Equal(t, isMoving, move.From == "a" && move.To == "b", key)
	}
	for range plan.Left() {
		move, _ := plan.Next()
		require.True(t, plan.Complete(move))
	}
	for _, key := range keys(100) {
		_, isMoving := plan.Moving(key)
		require.False(t, isMoving, key)
	}
}

func TestDeprecatedMethodsOfSpread(t *testing.T) {
	r, err := ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"})
	require.NoError(t, err)
	spread, err := ring.NewSpread(r, ring.SpreadConfig{Copies: 2})
	require.NoError(t, err)
	owners := r.Owners(nil, "key", 2)
	require.Equal(t, owners, spread.All(nil, "key"))
	picked, _ := spread.One("key")
	require.Equal(t, owners[0], picked)
}
