// Package introduce lets package server tell package gossip about nodes, without a public method.
package introduce

// A Cluster is a *gossip.Cluster. This package cannot import that type.
type Cluster interface{ HasQuorum() bool }

// Node makes a cluster ping a node once, unless it is a member. The cluster uses the address
// only while it knows no other. Package gossip sets this variable.
var Node func(cluster Cluster, name, address string)
