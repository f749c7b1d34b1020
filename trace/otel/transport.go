package tracing

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/parley-go/parley/transport"
)

// Transport returns a transport that works like t, with a span for each call that belongs to a trace.
// The span is named after the service. The node that handles the call also needs this wrapper. It
// continues the trace with the TracerProvider that was given to otel.SetTracerProvider.
//
// The propagator given to otel.SetTextMapPropagator encodes the trace. The default is the
// traceparent of the W3C. If the metadata would exceed transport.MaxMetadata, the call leaves out the
// baggage, or the whole trace.
func Transport(t transport.Transport) transport.Transport {
	return transport.Intercept(t, transport.Interceptors{Call: traceCall, Serve: traceServe})
}

func traceCall(ctx context.Context, node, service string, request []byte, next transport.CallFunc) (response []byte, err error) {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return next(inject(ctx), node, service, request) // there can be baggage
	}
	ctx, span := start(ctx, service, trace.SpanKindClient, rpcAttributes("server", node, service)...)
	return run(ctx, span, func() ([]byte, error) { return next(inject(ctx), node, service, request) })
}

func traceServe(ctx context.Context, node, service string, request []byte, next transport.CallFunc) (response []byte, err error) {
	ctx = propagator().Extract(ctx, propagation.MapCarrier(transport.IncomingMetadata(ctx)))
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return next(ctx, node, service, request)
	}
	ctx, span := otel.Tracer(scope).Start(ctx, validText(service), trace.WithSpanKind(trace.SpanKindServer),
		trace.WithAttributes(rpcAttributes("client", node, service)...))
	return run(ctx, span, func() ([]byte, error) { return next(ctx, node, service, request) })
}

// rpcAttributes describes a call. side is the role of the other node.
func rpcAttributes(side, node, service string) []attribute.KeyValue {
	return append(addressAttributes(side, node),
		attribute.String("rpc.system.name", "parley"),
		attribute.String("rpc.system", "parley"), // the name in older conventions
		attribute.String("rpc.method", validText(service)),
	)
}

// inject adds as much of the trace as fits to the metadata of a call.
func inject(ctx context.Context) context.Context {
	for _, p := range []propagation.TextMapPropagator{propagator(), propagation.TraceContext{}} {
		values := propagation.MapCarrier{}
		if p.Inject(ctx, values); len(values) == 0 {
			break
		}
		with := transport.WithMetadata(ctx, transport.Metadata(values))
		if transport.CheckMetadata(transport.OutgoingMetadata(with)) == nil {
			return with
		}
	}
	return ctx
}

// propagator returns the propagator of the program, or that of the W3C if the program has not set one.
func propagator() propagation.TextMapPropagator {
	if p := otel.GetTextMapPropagator(); len(p.Fields()) > 0 {
		return p
	}
	return propagation.TraceContext{}
}
