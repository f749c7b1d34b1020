package pebble

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/disk"
)

// tableErrors remembers that the disk has failed a flush or a compaction, for another reason than a
// lack of space. It is safe for concurrent use.
type tableErrors struct {
	mu       sync.Mutex
	err      error // nil after a success
	failedAt time.Time
}

func (t *tableErrors) noteResult(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil:
		t.err = nil
	case errors.As(err, new(*fs.PathError)) && !disk.IsNoSpace(err):
		t.err = fmt.Errorf("the tables cannot be written or merged: %w", err)
		t.failedAt = time.Now()
	}
}

// failure returns an error while the disk keeps failing.
func (t *tableErrors) failure() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.failedAt) > forgetFailure {
		return nil
	}
	return t.err
}
