package raft

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"
)

// lateSpace keeps the result of a Storage whose method DiskSpace is too slow for its callers. Otherwise
// a slow disk would hide that its files are lost. replica.mu guards all fields.
type lateSpace struct {
	call    *spaceCall // the last one that was still running at its deadline
	failure error      // the result of the last one that has ended
}

// isStorageFailure reports whether an error of measureDisk means that the data may be in danger.
func isStorageFailure(err error) bool {
	return err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, ErrClosed) && !errors.Is(err, context.DeadlineExceeded)
}

// measureDisk is like diskSpace. If the Storage is late, the error is its previous failure, or else it
// matches context.DeadlineExceeded.
func (r *replica) measureDisk() (free, total uint64, err error) {
	deadline := r.spaceDeadline()
	free, total, err = r.diskSpace()
	now := r.lock()
	defer r.mu.Unlock()
	late := &r.lateSpace
	if err == nil || now < deadline || errors.Is(err, fs.ErrNotExist) {
		*late = lateSpace{failure: err}
		return free, total, err
	}
	if late.call != nil && late.call != r.spaceCall { // it has ended
		late.failure = late.call.err
	}
	late.call = r.spaceCall
	if isStorageFailure(late.failure) {
		return 0, 0, late.failure
	}
	return 0, 0, fmt.Errorf("%w: %w", err, context.DeadlineExceeded)
}

// spaceDeadline returns the earliest time at which a call of diskSpace that begins now can time out.
func (r *replica) spaceDeadline() time.Duration {
	now := r.lock()
	defer r.mu.Unlock()
	if r.spaceCall != nil {
		return r.spaceCall.deadline
	}
	return now + r.config.Heartbeat
}
