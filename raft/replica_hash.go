package raft

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/parley-go/parley/raft/internal/peer"
)

// handleHashRequest does the next step of a comparison, and says how far this member is. It never waits.
func (r *replica) handleHashRequest(q peer.HashRequest) peer.HashReply {
	now := r.lock()
	defer r.flushAndUnlock(now, nil)
	if reason := r.whyNotComparable(q); reason != "" {
		return peer.HashReply{State: peer.HashFailed, Reason: reason}
	}
	reply := r.advanceHashJob(now, q)
	reply.Version, reply.Commit = r.config.Version, r.core.CommitIndex()
	if r.groupID() != q.Group { // its indexes may be those of a backup
		return peer.HashReply{State: peer.HashWaiting, Reason: "it has committed no entry of the group"}
	}
	return reply
}

// whyNotComparable returns why this member cannot take part in a comparison, or an empty string. The caller holds mu.
func (r *replica) whyNotComparable(q peer.HashRequest) string {
	switch group := r.groupID(); {
	case r.closed:
		return "it is closed"
	case r.failure != nil:
		return fmt.Sprintf("it has failed: %v", r.failure)
	case r.config.DisableSnapshots:
		return "it has Config.DisableSnapshots"
	case group != 0 && group != q.Group:
		return "it belongs to another group of the same name"
	}
	return ""
}

// advanceHashJob passes a request to the job, and returns the state of the job. The caller holds mu.
func (r *replica) advanceHashJob(now time.Duration, q peer.HashRequest) peer.HashReply {
	a, job := &r.applier, &r.applier.hash
	job.expire(now)
	accepted := job.accept(q)
	if accepted {
		job.expires = now + hashJobTimeout*r.config.Election
	}
	isWriting := a.snapshot.running || job.cancel != nil
	switch stall := r.backgroundStall(now); {
	case accepted && job.result != nil:
		return *job.result
	case isWriting && stall != nil:
		return peer.HashReply{State: peer.HashFailed, Reason: stall.Error()}
	case !accepted:
		return peer.HashReply{State: peer.HashBusy, Reason: "another comparison is running"}
	case job.begun:
		return peer.HashReply{State: peer.HashRunning, Reason: fmt.Sprintf("it has hashed %d bytes so far", r.background.snapshot.written.Load())}
	case isWriting:
		return peer.HashReply{State: peer.HashBusy, Reason: "it is writing a snapshot"}
	case q.Index == 0 || q.End:
		return peer.HashReply{State: peer.HashWaiting}
	case a.index > q.Index:
		return peer.HashReply{State: peer.HashPassed, Reason: fmt.Sprintf("it has applied entries after %d", q.Index)}
	}
	job.index = q.Index
	reason := fmt.Sprintf("it has applied entry %d, and needs entry %d", a.index, q.Index)
	if cause := r.behindReason(); cause != "" {
		reason += "; " + cause
	}
	return peer.HashReply{State: peer.HashWaiting, Reason: reason}
}

// hashState calls StateMachine.Snapshot, and starts a goroutine that hashes what it writes. The applier calls
// it between two batches. A stub that panics must not end the process, so it uses trySnapshot.
func (r *replica) hashState() {
	ctx, due := r.beginHash()
	if !due {
		return
	}
	write, err := trySnapshot(r.config.StateMachine) // after runtime.Goexit, the node fails
	r.workers.Go(func() {
		var result peer.HashReply
		defer func() { r.finishHash(result, err) }()
		if err == nil {
			err = errors.New("it has ended the goroutine that called it")
			result, err = hashSnapshot(ctx, write, &r.background.snapshot)
		}
	})
}

// beginHash returns the context for the hashing, or false if a request has changed the job in the meantime.
func (r *replica) beginHash() (ctx context.Context, due bool) {
	now := r.lock()
	defer r.mu.Unlock()
	if r.closed || !r.applier.hash.isDue(r.applier.index) {
		return nil, false
	}
	ctx, cancel := context.WithCancel(r.requestContext)
	r.applier.hash.begin(cancel)
	r.background.snapshot.begin(now)
	return ctx, true
}

// finishHash stores the result for the next request, and lets waiting snapshots begin.
func (r *replica) finishHash(result peer.HashReply, err error) {
	now := r.lock()
	defer r.flushAndUnlock(now, nil)
	if err != nil {
		result = peer.HashReply{State: peer.HashFailed, Reason: fmt.Sprintf("its StateMachine.Snapshot has failed: %v", err)}
	}
	r.applier.hash.finish(result)
	r.background.snapshot.end()
}

// hashSnapshot hashes what a function from trySnapshot writes. The writer fails once ctx ends.
func hashSnapshot(ctx context.Context, write func(io.Writer) error, meter *progressMeter) (peer.HashReply, error) {
	sum := sha256.New()
	out := &interruptibleWriter{ctx: ctx, w: sum}
	err := write(meteredWriter{out, meter})
	if errors.Is(err, errEmptySnapshot) { // a state may be empty
		err = nil
	}
	return peer.HashReply{State: peer.HashDone, Size: out.written, Hash: sum.Sum(nil)}, err
}
