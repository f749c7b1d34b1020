package blocklog

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// ErrLost says that a store has less than it has acknowledged.
var ErrLost = errors.New("acknowledged data is lost")

// Counters say how much a store has acknowledged, such as the number of its messages.
type Counters map[string]int

// endMark is the mark that the kernel adds at the end of a recording.
const endMark = "dm-log-writes-end"

// Mark returns the mark which says that a counter must have at least this value from now on.
// The name must contain no spaces.
func Mark(counter string, value int) string { return counter + "=" + strconv.Itoa(value) }

// Check returns [ErrLost] if value is below that of the counter.
func (c Counters) Check(counter string, value int) error {
	if value < c[counter] {
		return fmt.Errorf("%w: %q is %d, but was %d", ErrLost, counter, value, c[counter])
	}
	return nil
}

func (c Counters) applyMark(mark string) error {
	if mark == endMark {
		return nil
	}
	counter, number, _ := strings.Cut(mark, "=")
	value, err := strconv.Atoi(number)
	if err != nil {
		return fmt.Errorf("mark %q: %w", mark, err)
	}
	if err := c.Check(counter, value); err != nil {
		return err
	}
	if value > 0 {
		c[counter] = value
	}
	return nil
}
