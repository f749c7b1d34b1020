package service

import "context"

type smallResponseKey struct{}

// WithSmallResponse returns a context for calls whose responses have at most 32 KiB. A transport then
// need not hold them up behind the large responses of the same service. It is for signs of life.
func WithSmallResponse(ctx context.Context) context.Context {
	return context.WithValue(ctx, smallResponseKey{}, true)
}

// HasSmallResponse reports whether the context of a call is from WithSmallResponse.
func HasSmallResponse(ctx context.Context) bool { return ctx.Value(smallResponseKey{}) != nil }

// MaxSmallBody is the largest body, in bytes, that transport/tcp sends on its stream for small bodies.
// raft/core, pbft and cache choose the sizes of their messages by it, so that urgent ones do not wait
// behind large ones.
const MaxSmallBody = 32 << 10
