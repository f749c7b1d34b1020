package raft

import (
	"context"
	"errors"
)

// Shutdown stops the node without failing a command. Call it after SIGTERM, when your service
// has stopped taking requests. A leader first hands over to another voter, if one is running.
// Then new commands and reads on this node get ErrClosed, while other nodes and clients turn to
// the next leader. When the running ones have their results, Shutdown calls Close. Only on a
// leader whose commands have waited five election timeouts for a majority do they get ErrUncertain.
//
// Give ctx a deadline of several election timeouts, because commands wait if the group has no
// majority. If ctx ends first, Shutdown closes the node and returns the error of ctx. Like
// Close, it still waits for a running call of the StateMachine or the Storage, and after 5 s it
// logs what it waits for.
func (n *Node) Shutdown(ctx context.Context) error {
	return errors.Join(n.handover.drain(ctx), n.Close())
}

// Shutdown calls Node.Shutdown for all nodes at the same time, and closes the host. The groups
// that it leads are spread over the other hosts.
func (h *Host) Shutdown(ctx context.Context) error {
	return errors.Join(h.eachNode(func(n *Node) error { return n.Shutdown(ctx) }), h.Close())
}
