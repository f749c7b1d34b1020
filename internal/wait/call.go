package wait

import (
	"context"

	"github.com/parley-go/parley/transport"
)

// Call lets a caller stop waiting for a function that ignores the end of its context.
// It calls f in a goroutine of its own. It returns the result, or the error of ctx if
// ctx ends first. In that case f goes on, and Call does not wait for it. So f must end
// soon in another way, for example by a timeout.
func Call[T any](ctx context.Context, f func() (T, error)) (value T, err error) {
	if ctx.Err() != nil {
		return value, transport.ContextError(ctx)
	}
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 1)
	go func() {
		value, err := f()
		results <- result{value, err}
	}()
	select {
	case r := <-results:
		return r.value, r.err
	case <-ctx.Done():
		return value, transport.ContextError(ctx)
	}
}
