package raft

import (
	"context"
	"time"

	"github.com/parley-go/parley/raft/internal/peer"
)

// hashJobTimeout is the number of election timeouts without a request after which a member ends its part
// in a comparison. It is longer than a round of a comparer in which another member is silent.
const hashJobTimeout = 10

// A hashJob is the part of one member in a comparison of the replicas. replica.mu guards all fields.
//
// The job and a snapshot never use the state machine at the same time. The job gets an index only while no
// snapshot is running, and no snapshot begins while the job has an index or hashes.
type hashJob struct {
	request peer.HashRequest // the latest one that counts; End is also set after a timeout
	expires time.Duration
	index   uint64             // the applier ends a batch here, and begins to hash; 0 if it need not
	cancel  context.CancelFunc // not nil while the state machine has a snapshot open for this or an earlier request
	begun   bool               // the hashing for the present request has begun
	result  *peer.HashReply    // for the present request; nil until the hashing has ended
}

// isOpen reports whether the job belongs to a running comparison.
func (j *hashJob) isOpen() bool { return j.request.Step > 0 && !j.request.End }

// blocksSnapshots reports whether a snapshot has to wait.
func (j *hashJob) blocksSnapshots() bool { return j.cancel != nil || j.isOpen() && j.result == nil }

// isDue reports whether the applier has to begin the hashing now.
func (j *hashJob) isDue(applied uint64) bool { return j.index > 0 && j.index == applied }

// limit returns the last entry of the next batch.
func (j *hashJob) limit(applied, last uint64) uint64 {
	if j.index > applied {
		return min(j.index, last)
	}
	return last
}

// accept makes a request the present one. It returns false if the request is outdated, or has to wait for another
// comparison. A comparison that has no index yet yields to one with a higher number, so two never wait for each other.
func (j *hashJob) accept(q peer.HashRequest) bool {
	switch present := j.request; {
	case q == present:
		return true
	case q.Comparison == present.Comparison:
		if q.Step < present.Step {
			return false
		}
	case j.isOpen() && (q.End || present.Index > 0 || q.Comparison < present.Comparison):
		return false
	}
	j.reset(q)
	return true
}

// expire ends the job if its comparison has been silent for too long.
func (j *hashJob) expire(now time.Duration) {
	if j.isOpen() && now >= j.expires {
		ended := j.request
		ended.End = true
		j.reset(ended)
	}
}

// reset interrupts the work for the present request, and replaces that request.
func (j *hashJob) reset(q peer.HashRequest) {
	if j.cancel != nil {
		j.cancel()
	}
	*j = hashJob{request: q, cancel: j.cancel}
}

// begin records that the applier opens a snapshot for the present request.
func (j *hashJob) begin(cancel context.CancelFunc) { j.index, j.begun, j.cancel = 0, true, cancel }

// finish records that the snapshot is closed. The result counts only if the request has not changed since begin.
func (j *hashJob) finish(result peer.HashReply) {
	j.cancel()
	j.cancel = nil
	if j.begun {
		j.result = &result
	}
}
