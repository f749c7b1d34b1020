// Package introduce lets package server tell package gossip about nodes, without a public method.
package introduce

import "github.com/parley-go/parley/transport"

// A Func makes a cluster ping a node once, unless it is a member. The cluster uses the address
// only while it knows no other.
type Func func(name, address string)

// A Transport gets a Func from gossip.Start, if gossip.Config.Addresses is set.
type Transport struct {
	transport.Transport
	// Introduce is nil before that.
	Introduce Func
}

// Unwrap returns the transport of the node.
func (t *Transport) Unwrap() transport.Transport { return t.Transport }
