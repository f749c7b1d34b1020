package group

import (
	"flag"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

var backlogSize = flag.Uint64("group.backlog", 16_000, "the `number` of messages in a large backlog, up to 1,000,000")

// settleNext settles the next message that can run, and reports whether there was one.
func settleNext(s *State) bool {
	s.AdmitDue(0, 100)
	m, ok := s.peek(0, &Request{Consumer: 1})
	s.Settle(m.Offset)
	return ok
}

// The first eighth of each backlog stands for the oldest file of a full topic.
func TestNeedsBeforeRarelySearchesWhileTheGroupDrains(t *testing.T) {
	size := *backlogSize
	fileEnd := size / 8
	for _, test := range []struct {
		name string
		add  func(s *State, offset uint64)
	}{
		{"in the window", func(s *State, _ uint64) { s.Add(0, 1) }},
		{"one key", func(s *State, _ uint64) { s.Add(1, 1) }},
		{"many keys", func(s *State, offset uint64) { s.Add(1+offset%1000, 1) }},
		{"delays", func(s *State, _ uint64) { s.Delay(0, 0) }},
		{"delays in another order", func(s *State, offset uint64) { s.Delay(0, -int64(offset*7919%size)) }},
		{"delays behind later messages of their keys", func(s *State, offset uint64) {
			if offset < fileEnd {
				s.Delay(1+offset%10, 0)
			} else {
				s.Add(1+offset%10, 1)
			}
		}},
		{"keys behind redelivered dead letters", func(s *State, offset uint64) {
			if offset <= 1000 {
				s.Insert(Message{Offset: size + offset, Key: 1 + offset%10, Letter: offset})
			}
			s.Add(1+offset%10, 1)
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := New(1, 1)
			for s.Next() < size {
				test.add(s, s.Next())
			}
			searches := 0
			for {
				if !s.stillNeedsBefore(fileEnd) {
					searches++
				}
				if !s.NeedsBefore(fileEnd) {
					break
				}
				require.True(t, settleNext(s))
			}
			require.GreaterOrEqual(t, s.FirstNeededOffset(), fileEnd)
			// A search finds a random message, which on average outlasts half of the others.
			require.LessOrEqual(t, float64(searches), 6*math.Log2(float64(size)))
			t.Logf("%d searches", searches)
		})
	}
}

func TestDropBeforeSortsOnlyWhatItDrops(t *testing.T) {
	allocations := func(messages int) float64 {
		s := New(1, 1000)
		for range messages {
			s.Add(0, 1)
		}
		var offset uint64
		return testing.AllocsPerRun(10, func() {
			offset++
			s.DropBefore(offset)
		})
	}
	require.LessOrEqual(t, allocations(5000), allocations(1))
}
