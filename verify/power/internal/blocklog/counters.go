package blocklog

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// ErrLost says that a store has less than it has acknowledged.
var ErrLost = errors.New("acknowledged data is lost")

// ErrSkipped says that a store is further than its workload has ever been.
var ErrSkipped = errors.New("work is skipped")

// Counters say how much a store has acknowledged, such as the number of its messages.
type Counters map[string]int

// endMark is the mark that the kernel adds at the end of a recording.
const endMark = "dm-log-writes-end"

// Mark returns the mark which says that a counter must have at least this value from now on.
// The name must contain no spaces.
func Mark(counter string, value int) string { return counter + "=" + strconv.Itoa(value) }

const unsyncedPrefix = "unsynced-"

// Unsynced returns the name for marks which say how far a counter has got without a sync. A crash may
// leave the counter below the highest of these marks, but not above it.
func Unsynced(counter string) string { return unsyncedPrefix + counter }

// Check returns [ErrLost] if value is below that of the counter.
func (c Counters) Check(counter string, value int) error {
	if value < c[counter] {
		return fmt.Errorf("%w: %q is %d, but was %d", ErrLost, counter, value, c[counter])
	}
	return nil
}

// CheckReached returns [ErrSkipped] if there is such a counter, and value is above it.
func (c Counters) CheckReached(counter string, value int) error {
	if limit, ok := c[counter]; ok && value > limit {
		return fmt.Errorf("%w: %q is %d, but had only reached %d", ErrSkipped, counter, value, limit)
	}
	return nil
}

func applyMark(mark string, acknowledged, reached Counters) error {
	if mark == endMark {
		return nil
	}
	counter, number, _ := strings.Cut(mark, "=")
	value, err := strconv.Atoi(number)
	if err != nil {
		return fmt.Errorf("mark %q: %w", mark, err)
	}
	if counter, ok := strings.CutPrefix(counter, unsyncedPrefix); ok {
		reached[counter] = max(reached[counter], value)
		return nil
	}
	if err := errors.Join(acknowledged.Check(counter, value), reached.CheckReached(counter, value)); err != nil {
		return err
	}
	if value > 0 {
		acknowledged[counter] = value
	}
	return nil
}
