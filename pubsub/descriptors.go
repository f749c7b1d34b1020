package pubsub

import (
	"errors"
	"syscall"
	"time"

	"github.com/parley-go/parley/pubsub/internal/store"
)

// Each read opens its file. If the process has no free file descriptor, a group repeats the read
// after shortagePause. After maxShortage, Consume returns the error, because a leak needs a restart.
const (
	shortagePause = 100 * time.Millisecond
	maxShortage   = time.Minute
)

// A descriptorError is the error of a read that has found no free file descriptor. The same error
// of a write can stop a store, so that waiting would not help.
type descriptorError struct{ error }

func (e descriptorError) Unwrap() error { return e.error }

// readEntry is like Cursor.Get, but can return a descriptorError.
func readEntry(cursor *store.Cursor, offset uint64) (store.Entry, error) {
	entry, err := cursor.Get(offset)
	if err != nil && (errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)) {
		return entry, descriptorError{err}
	}
	return entry, err
}

// A shortage is a run of attempts to deliver that have failed with a descriptorError.
type shortage struct {
	err         error // of the latest attempt, or nil if there is no shortage
	first, last int64 // the times of the attempts
}

// isCurrent is also false if no consumer has tried for so long that a new failure is unrelated.
func (s *shortage) isCurrent(now int64) bool { return s.err != nil && now-s.last < int64(maxShortage) }

// tolerate notes the error of an attempt, and reports whether the group should try again.
func (s *shortage) tolerate(now int64, err error) bool {
	if !errors.As(err, new(descriptorError)) {
		return false
	}
	if !s.isCurrent(now) {
		s.first = now
	}
	s.err, s.last = err, now
	return now-s.first < int64(maxShortage)
}
