// Package peer is all that a raft.Node or a raft.Client says to other nodes: the formats of
// messages, requests and responses, and the errors that travel in them.
//
// An error from this package matches ErrDropped only if the request had no effect. The package
// knows a Transport, and nothing of the state of a node.
//
// Each request has one method that sends it, on [Link] if it goes to the leader and on [Requester]
// otherwise, and one function in [Handlers] that answers it.
package peer
