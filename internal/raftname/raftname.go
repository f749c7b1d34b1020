// Package raftname lets package admin read the name of the group of a raft.Node. Node.Status has
// that name too, but it takes the lock of the node and describes all members.
package raftname

// A Group is embedded in a raft.Node. It adds no exported name to it.
type Group struct{ name string }

// New returns the Group with a name.
func New(name string) Group { return Group{name} }

func (g *Group) groupName() string { return g.name }

// Of returns the name of the group of a *raft.Node.
func Of(node interface{ groupName() string }) string { return node.groupName() }
