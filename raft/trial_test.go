package raft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTrialsHaveGrowingPauses(t *testing.T) {
	var s trialSchedule
	var now time.Duration
	trialsDuring := func(length time.Duration, failing bool) (times []time.Duration) {
		for at := range length {
			now++
			if s.observe(now, 1, failing) {
				times = append(times, at)
			}
		}
		return times
	}
	require.Empty(t, trialsDuring(trialDelay, true))
	require.Empty(t, trialsDuring(1, false))
	require.Equal(t, []time.Duration{5, 35, 95, 215, 455, 935, 1895, 2855}, trialsDuring(3600, true))
	require.Empty(t, trialsDuring(3600, false))
	require.Equal(t, []time.Duration{5, 35}, trialsDuring(60, true))
}
