package tracing

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
)

// Attempt returns a function that calls f in a span with the given name. Use it with retry.Do and
// retry.Hedge, to see each attempt.
func Attempt[T any](name string, f func(ctx context.Context) (T, error)) func(ctx context.Context) (T, error) {
	return func(ctx context.Context) (T, error) {
		ctx, span := start(ctx, name, trace.SpanKindInternal)
		return run(ctx, span, func() (T, error) { return f(ctx) })
	}
}

// Backend returns a function that calls f in a span with the given name. Use it with lb.Do. The
// attributes server.address and server.port come from the name of the backend.
func Backend[T any](name string, f func(ctx context.Context, backend lb.Backend) (T, error)) func(ctx context.Context, backend lb.Backend) (T, error) {
	return func(ctx context.Context, backend lb.Backend) (T, error) {
		ctx, span := start(ctx, name, trace.SpanKindClient, addressAttributes("server", backend.Name)...)
		return run(ctx, span, func() (T, error) { return f(ctx, backend) })
	}
}

// OnRetry adds an event to the present span, which says why there is another attempt, and after what
// wait. It is for retry.Policy.OnRetry.
func OnRetry(ctx context.Context, attempt int, err error, wait time.Duration) {
	trace.SpanFromContext(ctx).AddEvent("retry", trace.WithAttributes(
		attribute.Int("failed_attempts", attempt),
		attribute.String("error", errorText(err)),
		attribute.String("wait", wait.String()),
	))
}

// Guard returns a guard that works like g. It adds an event to the present span if g rejects a call, or
// lets it wait for a millisecond or longer.
func Guard(g breaker.Guard) breaker.Guard { return &guard{g} }

type guard struct{ next breaker.Guard }

func (g *guard) Acquire(ctx context.Context) (breaker.Permit, error) {
	start := time.Now()
	permit, err := g.next.Acquire(ctx)
	span := trace.SpanFromContext(ctx)
	if err != nil {
		span.AddEvent("rejected", trace.WithAttributes(attribute.String("error", errorText(err))))
	} else if wait := time.Since(start); wait >= time.Millisecond {
		span.AddEvent("waited", trace.WithAttributes(attribute.String("wait", wait.String())))
	}
	return permit, err
}
