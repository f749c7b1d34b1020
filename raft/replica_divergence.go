package raft

import (
	"fmt"
	"log/slog"
)

// A divergence has the signs that the state machines of a group differ. They are no failure, because
// a state machine may have no data, or ignore its snapshots on purpose. replica.mu guards all fields.
type divergence struct {
	unread  string // Restore has ignored a snapshot
	skipped string // nodes were added without a snapshot
}

// reason returns Status.DivergenceReason.
func (d divergence) reason() string {
	if d.unread != "" && d.skipped != "" {
		return d.unread + "; " + d.skipped
	}
	return d.unread + d.skipped
}

// checkRestored reports a snapshot that the state machine has ignored. The caller has restored it, and
// holds mu unless the node is starting.
func (r *replica) checkRestored(index uint64) {
	const text = "StateMachine.Restore has read nothing of a snapshot with data, so this node may lack that data"
	r.divergence.unread = ""
	if r.machine.unread {
		r.divergence.unread = fmt.Sprintf("%s (index %d)", text, index)
		r.log.Add(slog.LevelWarn, text, slog.Uint64("index", index))
	}
}
