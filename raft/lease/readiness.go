package lease

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/contexterror"
	"github.com/parley-go/parley/internal/wait"
)

// readiness keeps a process from opening and renewing sessions while Config.CheckReady fails. The
// zero value is always ready.
type readiness struct {
	check    func(ctx context.Context) error
	interval time.Duration          // between two checks that fail
	failure  atomic.Pointer[string] // of the latest check, while a goroutine waits
}

// await waits until the check succeeds or ctx ends.
func (r *readiness) await(ctx context.Context) error {
	if r.check == nil {
		return nil
	}
	defer r.failure.Store(nil)
	for {
		err := r.check(ctx)
		if err == nil {
			return nil
		}
		reason := err.Error()
		r.failure.Store(&reason)
		if !wait.Slept(ctx, r.interval) {
			return notReady(reason, contexterror.Of(ctx))
		}
	}
}

// reason returns why the process is not ready, or "".
func (r *readiness) reason() string {
	if reason := r.failure.Load(); reason != nil {
		return *reason
	}
	return ""
}

func notReady(reason string, err error) error {
	return fmt.Errorf("lease: this node takes no leases while it is not ready (%s): %w", reason, err)
}
