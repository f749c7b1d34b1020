package adminapi

import "context"

type readAccessKey struct{}

// WithReadAccess returns a context for a request that may read the status whatever admin.Config.Authorize
// says. Package servertest needs that, because it does not know the token of the service. No request
// from the network can have such a context.
func WithReadAccess(ctx context.Context) context.Context {
	return context.WithValue(ctx, readAccessKey{}, true)
}

// HasReadAccess reports whether a context comes from WithReadAccess.
func HasReadAccess(ctx context.Context) bool { return ctx.Value(readAccessKey{}) != nil }
