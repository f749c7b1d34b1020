package pbft

import "time"

// A snapshot of version 1 has the last reply of every session. If two members have once computed
// different replies, their snapshots differ for as long as the session exists. A snapshot of
// version 2 has only the replies of the last checkpoint period.
//
// Members must sign the same bytes, so all change the version at the same checkpoint: the first
// one at which the sessions show that every member knows version 2. A member announces that in
// the field seq of its startup requests, which is 0 in the logs and snapshots that v0.3.0 has stored.
const (
	snapshotVersion = 2
	announcement    = 1 << 63 // plus the newest version; no Client counts that far
)

const (
	// minReplyBatches is for how many batches snapshots have a reply if the period is shorter.
	minReplyBatches = 32
	// replyMemory is how long a running node keeps a reply that its snapshots no longer have,
	// because a period can be much shorter than the time for which a client is cut off.
	replyMemory = 5 * time.Minute
)

// A period says what the snapshot at the end of the last checkpoint period contains.
type period struct {
	end     uint64 // its last batch
	version uint8  // of the snapshot
	dropped uint64 // the snapshot lacks the replies up to this batch
}

// endPeriod runs after each batch at which a checkpoint is due, even if the node takes none.
func (n *Node) endPeriod(number uint64) {
	p := &n.period
	if n.allAnnounce(snapshotVersion) {
		p.version = snapshotVersion
	}
	if p.version > 1 && number > minReplyBatches {
		p.dropped = min(p.end, number-minReplyBatches)
	}
	p.end = number
}

func (n *Node) allAnnounce(version uint8) bool {
	for _, key := range n.signer.keys {
		if n.pool.sessions.announcedVersion(key) < uint64(version) {
			return false
		}
	}
	return true
}

// freeReplies frees the replies that the snapshots have lacked for replyMemory.
func (n *Node) freeReplies() {
	if time.Since(n.droppedAt) < replyMemory {
		return
	}
	n.pool.finish(n.core.Last().Number, n.pool.sessions.withoutReplies(n.dropped))
	n.dropped, n.droppedAt = n.period.dropped, time.Now()
}
