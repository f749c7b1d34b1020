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
			m, _ := s.peek(0, r)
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

func TestUpcomingBeginsWithTheKindWhoseTurnItIs(t *testing.T) {
	p := newPool(1)
	for range 5 {
		p.Add(0, 0)
	}
	for i, wait := range []int64{30, 10, 20} {
		p.Hold(0, uint64(i+1), wait, 1)
	}
	p.Tick(30)
	for _, want := range [][]uint64{{2, 3, 1, 4, 5}, {4, 5, 3, 1}, {3, 1, 5}, {5, 1}, {1}} {
		require.Equal(t, want, p.Upcoming(10, 0))
		m, _ := p.peek(30, &p.request)
		require.Equal(t, want[0], m.Offset)
		p.Grant(30, &p.request)
	}
}
