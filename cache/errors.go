package cache

import (
	"errors"
	"fmt"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/calloutcome"
	"github.com/parley-go/parley/transport"
)

// These errors keep their identity between nodes, open no breaker, and are not retried.
const (
	// ErrNotFound means that the source has no value for the key.
	ErrNotFound = transport.Code("cache: not found")
	// ErrTooLarge means that a key has more than 4,096 bytes, or that a value exceeds an eighth of
	// MaxBytes.
	ErrTooLarge = transport.Code("cache: too large")
)

var (
	// ErrInvalid means that a setting or a list of members is wrong.
	ErrInvalid = errors.New("cache: invalid")
	// ErrClosed means that the Cache has been closed.
	ErrClosed = errors.New("cache: closed")
	// ErrBusy means that MaxLoads loads are running on the node that would have to load the key. The
	// error has a method Rejected, so it opens no breaker.
	ErrBusy = calloutcome.New("cache: busy")
)

const maxKey = 4096

func checkKey(key string) error {
	if len(key) > maxKey {
		return fmt.Errorf("%w: a key has %d bytes, the limit is %d", ErrTooLarge, len(key), maxKey)
	}
	return nil
}

func (c *Cache) checkValue(key string, value []byte) error {
	if limit := c.config.MaxBytes / 8; int64(len(value)) > limit {
		return fmt.Errorf("%w: the value of %.64q has %d bytes, the limit is %d (an eighth of MaxBytes)", ErrTooLarge, key, len(value), limit)
	}
	return nil
}

func (c *Cache) busyError(node string) error {
	return callerror.Reject(fmt.Errorf("%w: %d calls of Load (MaxLoads) have not returned on %s", ErrBusy, c.config.MaxLoads, node))
}
