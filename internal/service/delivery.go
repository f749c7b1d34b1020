package service

import "context"

// A Delivery decides what happens to a request that is still queued when its call ends.
type Delivery interface {
	// MustDeliver reports whether the request has to be sent although no caller waits for the
	// response. It must be safe for concurrent use.
	MustDeliver() bool
}

type deliveryKey struct{}

// WithDelivery returns a context for calls about whose requests d decides.
func WithDelivery(ctx context.Context, d Delivery) context.Context {
	return context.WithValue(ctx, deliveryKey{}, d)
}

// MustDeliver reports whether a transport has to keep the request of a call whose context has ended.
func MustDeliver(ctx context.Context) bool {
	d, ok := ctx.Value(deliveryKey{}).(Delivery)
	return ok && d.MustDeliver()
}
