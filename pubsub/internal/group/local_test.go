package group

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestForgetChangesLeavesTheLeases(t *testing.T) {
	s := New(1, 1)
	s.Add(0, 0)
	s.Add(0, 0)
	s.Grant(0, &Request{Consumer: 1, Number: 1, Lease: 10, MaxDeliveries: 2})
	s.ForgetChanges()
	require.Nil(t, s.Changes())
	require.True(t, s.IsLeased(1))
	require.False(t, s.IsLeased(2))

	s.Tick(10)
	require.False(t, s.IsLeased(1))
	require.NotNil(t, s.Changes())
}
