// Package leasecheck tells raft.Node.CheckAvailable that a lease depends on its result. A node that is as
// far behind as its leader then passes, because no other node could take the lease.
package leasecheck

import "context"

type key struct{}

// Mark returns a context for the check before a lease is taken or renewed.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// IsMarked reports whether ctx comes from Mark.
func IsMarked(ctx context.Context) bool { return ctx.Value(key{}) != nil }
