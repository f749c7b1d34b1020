package group

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUpcomingHasTheOrderOfGrant(t *testing.T) {
	s, random := New(1, 1), rand.New(rand.NewPCG(1, 2))
	for range 200 {
		s.Delay(0, random.Int64N(1000))
	}
	s.AdmitDue(1000, 200)
	r := &Request{Consumer: 1, Number: 1, Lease: 100, MaxDeliveries: 10}
	for range 4 {
		upcoming := s.Upcoming(50, 0)
		require.Len(t, upcoming, 50)
		for _, offset := range upcoming {
			m, _ := s.Peek(0, r)
			require.Equal(t, m.Offset, offset)
			s.Grant(0, r)
		}
	}
	require.Empty(t, s.Upcoming(50, 0))
}

func TestUpcomingTakesTheKeysInTurn(t *testing.T) {
	s := New(1, 1)
	for _, key := range []uint64{1, 1, 1, 1, 2, 2, 0} {
		s.Add(key, 1)
	}
	require.Equal(t, []uint64{1, 5, 7, 2, 6, 3}, s.Upcoming(10, 2))
	require.Equal(t, []uint64{1, 5, 7, 2}, s.Upcoming(4, 2))
}
