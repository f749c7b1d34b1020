package raft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/logqueue"
)

func TestWatchdogFindsWorkThatWaits(t *testing.T) {
	for name, test := range map[string]struct {
		sample  func(second uint64) workSample
		reason  string
		applied uint64 // that the next leader needs
	}{
		"idle": {sample: func(uint64) workSample { return workSample{} }},
		"busy": {sample: func(s uint64) workSample { return workSample{saves: s, savesDue: s + 1, applied: s, applyDue: s + 1} }},
		"storage hangs": {
			sample: func(uint64) workSample { return workSample{savesDue: 1, applied: 7, applyDue: 7} },
			reason: "a call of the storage has not returned for 3s",
		},
		"state machine is too slow": {
			sample: func(s uint64) workSample { return workSample{applied: s, applyDue: 10 + 10*s} },
			reason: "entry 10 has waited 3s for the state machine", applied: 10,
		},
		"restore hangs": {
			sample: func(uint64) workSample { return workSample{applyDue: 9, restoring: true} },
			reason: "a snapshot has waited 3s for the state machine", applied: 9,
		},
	} {
		w := watchdog{limit: 3 * time.Second, log: &logqueue.Queue{}}
		for second := range uint64(3) {
			require.Empty(t, w.observe(time.Duration(second)*time.Second, test.sample(second)), name)
		}
		require.Equal(t, test.reason, w.observe(3*time.Second, test.sample(3)), name)
		applied, begun := w.beginHandover()
		require.Equal(t, test.reason != "", begun, name)
		require.Equal(t, test.applied, applied, name)
		_, begun = w.beginHandover()
		require.False(t, begun, "%s: one handover at a time", name)

		w.endHandover()
		require.Empty(t, w.observe(4*time.Second, workSample{saves: 99, savesDue: 99, applied: 99, applyDue: 99}), name)
		_, begun = w.beginHandover()
		require.False(t, begun, "%s: the work is done", name)
	}
}
