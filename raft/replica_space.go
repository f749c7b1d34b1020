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
func (n *replica) diskSpace() (free, total uint64, err error) {
	disk, ok := n.config.Storage.(spaceReporter)
	if !ok {
		return 0, 0, errors.ErrUnsupported
	}
	call, err := n.joinSpaceCall(disk)
	if err != nil {
		return 0, 0, err
	}
	timeout := time.NewTimer(call.deadline - n.host.now())
	defer timeout.Stop()
	select {
	case <-call.done:
		return call.free, call.total, call.err
	case <-timeout.C:
		return 0, 0, fmt.Errorf("raft: the storage has not told its free space within %v", n.config.Heartbeat)
	}
}

// joinSpaceCall returns the running call, or starts one. It also works on a node that has failed,
// because a full disk is a common cause.
func (n *replica) joinSpaceCall(disk spaceReporter) (*spaceCall, error) {
	now := n.lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, ErrClosed
	}
	if n.spaceCall == nil {
		call := &spaceCall{deadline: now + n.config.Heartbeat, done: make(chan struct{})}
		n.spaceCall = call
		n.workers.Go(func() { n.runSpaceCall(disk, call) })
	}
	return n.spaceCall, nil
}

func (n *replica) runSpaceCall(disk spaceReporter, call *spaceCall) {
	call.free, call.total, call.err = disk.DiskSpace()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.spaceCall = nil
	close(call.done)
}
