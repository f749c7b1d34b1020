package ratelimit

// slotsPerPeriod is how many parts a KeyedWindow divides its period into. An event counts in its own
// slot and in so many more.
const slotsPerPeriod = 10

// recentEvents are the events of one key of a KeyedWindow. Slots begin at the same times for all keys,
// so that the events of evicted keys can be merged.
type recentEvents struct {
	slot  int64
	since [slotsPerPeriod + 1]int32 // since[i] counts the events in slot and in the i slots before it
}

func (e *recentEvents) total() int { return int(e.since[slotsPerPeriod]) }

// add counts n events in the current slot.
func (e *recentEvents) add(n int) {
	for i := range e.since {
		e.since[i] += int32(n)
	}
}

// advance moves on to a slot, if that is later, and drops the events that no longer count.
func (e *recentEvents) advance(slot int64) {
	if slot <= e.slot {
		return
	}
	passed := min(slot-e.slot, int64(len(e.since)))
	copy(e.since[passed:], e.since[:])
	clear(e.since[:passed])
	e.slot = slot
}

// firstSlotWithAtMost returns the first slot in which at most n of the events count. n must not be negative.
func (e *recentEvents) firstSlotWithAtMost(n int) int64 {
	slot := e.slot
	for i := slotsPerPeriod; i >= 0 && int(e.since[i]) > n; i-- {
		slot++
	}
	return slot
}

// merge raises e so that it has at least as many events as other, now and in every later slot.
// Both must be in the same slot.
func (e *recentEvents) merge(other recentEvents) {
	for i, n := range other.since {
		e.since[i] = max(e.since[i], n)
	}
}
