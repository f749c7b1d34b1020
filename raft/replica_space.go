package raft

import (
	"errors"
	"fmt"
	"time"
)

// A spaceReporter is a Storage with the optional method DiskSpace.
type spaceReporter interface {
	DiskSpace() (free, total uint64, err error)
}

// A spaceCall is a call of the method DiskSpace of the Storage. Concurrent callers share it, so a
// disk that hangs holds one goroutine, and delays only the first callers.
type spaceCall struct {
	deadline time.Duration
	done     chan struct{}

	// Callers may read these after done.
	free, total uint64
	err         error
}

// diskSpace returns the result of Node.DiskSpace.
func (r *replica) diskSpace() (free, total uint64, err error) {
	disk, ok := r.config.Storage.(spaceReporter)
	if !ok {
		return 0, 0, errors.ErrUnsupported
	}
	call, err := r.joinSpaceCall(disk)
	if err != nil {
		return 0, 0, err
	}
	timeout := time.NewTimer(call.deadline - r.host.now())
	defer timeout.Stop()
	select {
	case <-call.done:
		return call.free, call.total, call.err
	case <-timeout.C:
		return 0, 0, fmt.Errorf("raft: the storage has not told its free space within %v", r.config.Heartbeat)
	}
}

// joinSpaceCall returns the running call, or starts one. It also works on a node that has failed,
// because a full disk is a common cause.
func (r *replica) joinSpaceCall(disk spaceReporter) (*spaceCall, error) {
	now := r.lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, ErrClosed
	}
	r.startSpaceCall(now, disk)
	return r.spaceCall, nil
}

// startSpaceCall starts a call unless one is running. The caller holds mu.
func (r *replica) startSpaceCall(now time.Duration, disk spaceReporter) {
	if r.spaceCall != nil {
		return
	}
	call := &spaceCall{deadline: now + r.config.Heartbeat, done: make(chan struct{})}
	r.spaceCall = call
	r.files.begin(now, r.stats.Saves)
	r.workers.Go(func() { r.runSpaceCall(disk, call) })
}

func (r *replica) runSpaceCall(disk spaceReporter, call *spaceCall) {
	call.free, call.total, call.err = disk.DiskSpace()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spaceCall = nil
	if !r.closed {
		r.files.finish(call.err, &r.log)
	}
	close(call.done)
}
