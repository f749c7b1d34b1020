package quorum

import (
	"errors"
	"fmt"

	"github.com/parley-go/parley/vclock"
)

// Limits of the names in the clock of a key of Siblings. docs/internals/quorum-design.md has the argument.
const (
	smallClock  = 1024    // up to this size, a clock takes any names from a write
	largeClock  = 1 << 14 // up to this size, it takes maxNewNames from each write
	maxNewNames = 64
	fullClock   = 60_000 // leaves room below vclock.MaxEntries for the merge of concurrent writes
)

var (
	errUnknownClock = errors.New("seen names writes that this owner does not know: call Get again")
	errClockFull    = fmt.Errorf("%w: the clock of the key is full, with %d names or more: move the value to another key", ErrInvalid, fullClock)
)

// trimSeenClock limits the harm of an invented clock. It drops the entries of seen that would give
// the key's clock too many names or too high a counter. A dropped entry may be genuine, so
// checkPrepared refuses the result.
func trimSeenClock(seen vclock.Clock, set siblingSet) vclock.Clock {
	_, own := set.Get()
	maxNames := max(smallClock, min(own.Len()+maxNewNames, largeClock))
	merged, limited := own, seen
	merged.Merge(seen)
	limited.Prune(func(name string) bool {
		return seen.Get(name) <= max(own.Get(name), vclock.MaxCounter/2) && (merged.Len() <= maxNames || own.Get(name) > 0)
	})
	return limited
}

// checkPrepared returns why the record that an owner has prepared for w must not be stored, or nil.
func checkPrepared(prepared Record, w siblingWrite, seen vclock.Clock) error {
	set, err := decodeSiblings(prepared)
	if err != nil {
		return err
	}
	_, clock := set.Get()
	if order := clock.Compare(seen); order != vclock.After && order != vclock.Equal {
		return errUnknownClock
	}
	if !w.deletes && clock.Len() >= fullClock {
		return errClockFull
	}
	return nil
}
