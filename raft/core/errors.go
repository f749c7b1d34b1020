package core

import "github.com/parley-go/parley/internal/calloutcome"

// The errors of this package. Use errors.Is to recognize them.
var (
	// ErrNotLeader means that this node is not the leader.
	ErrNotLeader = calloutcome.New("raft: not the leader")
	// ErrBusy means that a membership change or a leadership transfer is in progress.
	ErrBusy = calloutcome.New("raft: another change is under way")
	// ErrMembership means that a membership is invalid.
	ErrMembership = calloutcome.New("raft: invalid membership")
	// ErrNotReady means that the membership cannot be changed yet. Try again after a
	// heartbeat.
	ErrNotReady = calloutcome.New("raft: the membership cannot be changed yet")
)
