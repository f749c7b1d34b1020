package raft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A widthHistory is a sessionWidth with the present time.
type widthHistory struct {
	sessionWidth
	now time.Time
}

// A widthEvent happens to a session.
type widthEvent func(h *widthHistory)

func timePasses(d time.Duration) widthEvent { return func(h *widthHistory) { h.now = h.now.Add(d) } }

func commandSucceeds(n int, took, applyWait time.Duration) widthEvent {
	return func(h *widthHistory) { h.recordSuccess(h.now, n, took, applyWait) }
}

func waiterGivesUp(lasted, oldestWait time.Duration) widthEvent {
	return func(h *widthHistory) { h.recordGivingUp(h.now, lasted, oldestWait) }
}

func commandIsAbandoned(lasted, applyWait time.Duration) widthEvent {
	return func(h *widthHistory) {
		h.recordGivingUp(h.now, lasted, 0)
		h.recordAbandoned(h.now, applyWait)
	}
}

// widthAfter has an election timeout of 1.2 s. A third of it is 400 ms, and a fortieth 30 ms.
func widthAfter(events []widthEvent) *widthHistory {
	h := &widthHistory{sessionWidth{election: 1200 * time.Millisecond}, time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)}
	for _, event := range events {
		event(h)
	}
	return h
}

func TestRulesForTheWidthOfASession(t *testing.T) {
	const ms, second = time.Millisecond, time.Second
	type events = []widthEvent
	quick := func(n int) widthEvent { return commandSucceeds(n, 10*ms, 0) }
	fix := func(width int) widthEvent { return func(h *widthHistory) { h.fixed = width } }
	collapse := commandIsAbandoned(second, 2*second)
	for _, row := range []struct {
		name   string
		events events
		want   int
	}{
		{"a new session", nil, 64},
		{"a success doubles its commands in flight", events{quick(100)}, 200},
		{"a command that takes no time only doubles them", events{commandSucceeds(100, 0, 0)}, 200},
		{"a light load does not widen", events{quick(32), quick(32)}, 64},
		{"the widest success holds", events{quick(300), quick(100)}, 600},
		{"it holds for an election timeout", events{quick(300), timePasses(1200 * ms)}, 600},
		{"it holds no longer", events{quick(300), timePasses(1201 * ms)}, 64},
		{"a narrower success does not prolong it", events{quick(300), timePasses(second), quick(100), timePasses(second)}, 64},
		{"a narrower success follows it", events{quick(300), timePasses(1201 * ms), quick(100)}, 200},

		{"commands may take a third of the election timeout", events{commandSucceeds(100, 320*ms, 0)}, 125},
		{"slow commands leave the first places", events{commandSucceeds(64, 10*second, 0)}, 64},
		{"commands may wait a fortieth of it for Apply", events{commandSucceeds(100, 10*ms, 20*ms)}, 150},
		{"a slow Apply leaves the first places", events{commandSucceeds(64, 10*ms, second)}, 64},
		{"commands may take half of the callers' timeout", events{waiterGivesUp(100*ms, 0), commandSucceeds(100, 40*ms, 0)}, 125},
		{"a timeout below one command does not count", events{waiterGivesUp(39*ms, 0), commandSucceeds(100, 40*ms, 0)}, 200},
		{"an old timeout does not count", events{waiterGivesUp(100*ms, 0), timePasses(201 * ms), commandSucceeds(100, 40*ms, 0)}, 200},

		{"a waiter that gives up leaves the width", events{quick(300), waiterGivesUp(second, 0)}, 600},
		{"an abandoned command resets it", events{quick(300), commandIsAbandoned(second, 0)}, 64},
		{"the next success sets it anew", events{quick(300), commandIsAbandoned(second, 0), quick(100)}, 200},

		{"Apply alone exceeds the callers' timeout", events{collapse}, 1},
		{"Apply is within that timeout", events{commandIsAbandoned(second, second)}, 64},
		{"a command has succeeded within half of it", events{quick(1), timePasses(500 * ms), collapse}, 64},
		{"the latest success is older", events{quick(1), timePasses(501 * ms), collapse}, 1},
		{"a narrow window gains one place with a slow Apply", events{collapse, commandSucceeds(5, second, second)}, 6},
		{"it may wait a quarter of the timeout for Apply", events{collapse, commandSucceeds(8, second, 200*ms)}, 10},
		{"it doubles with a quick Apply", events{collapse, quick(8)}, 16},
		{"it does not shrink with a success", events{collapse, quick(8), quick(1)}, 16},
		{"it ends at 64", events{collapse, quick(32), quick(100)}, 200},
		{"it lasts for twice the timeout", events{collapse, timePasses(2 * second)}, 1},
		{"it lasts no longer", events{collapse, timePasses(2001 * ms)}, 64},
		{"it does not return after a success", events{collapse, timePasses(2001 * ms), quick(1), waiterGivesUp(second, 0)}, 64},

		{"a fixed width holds from the start", events{fix(500)}, 500},
		{"a fixed width does not grow", events{fix(64), quick(64)}, 64},
		{"a fixed width does not shrink", events{fix(500), collapse}, 500},
	} {
		t.Run(row.name, func(t *testing.T) {
			h := widthAfter(row.events)
			require.Equal(t, row.want, h.at(h.now))
		})
	}
}

func TestRulesForTheOrderOfWaiters(t *testing.T) {
	const ms, second = time.Millisecond, time.Second
	type events = []widthEvent
	timeout := waiterGivesUp(second, second)
	for _, row := range []struct {
		name       string
		events     events
		oldestWait time.Duration
		newest     bool
	}{
		{"no caller has given up", nil, time.Hour, false},
		{"the oldest has half of the timeout left", events{timeout}, 500 * ms, false},
		{"the oldest has less left", events{timeout}, 501 * ms, true},
		{"the oldest has waited almost twice the timeout", events{timeout}, 1999 * ms, true},
		{"the oldest has a longer timeout", events{timeout}, 2 * second, false},
		{"the overload has ended", events{timeout, timePasses(2001 * ms)}, second, false},
		{"an early cancellation does not count", events{timeout, waiterGivesUp(399*ms, 800*ms)}, 800 * ms, true},
		{"a later cancellation counts", events{timeout, waiterGivesUp(400*ms, 800*ms)}, 800 * ms, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			h := widthAfter(row.events)
			require.Equal(t, row.newest, h.isNewestNext(h.now, row.oldestWait))
		})
	}
}
