package tracing

import (
	"context"
	"errors"
	"net"
	"regexp"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/transport"
)

const scope = "github.com/parley-go/parley/trace/otel"

// start begins a span. It does nothing if ctx does not belong to a trace.
func start(ctx context.Context, name string, kind trace.SpanKind, attributes ...attribute.KeyValue) (context.Context, trace.Span) {
	parent := trace.SpanFromContext(ctx)
	provider := parent.TracerProvider()
	// A parent that is only a SpanContext, such as a remote one, has the same provider as no span at all.
	if parent.SpanContext().IsValid() && provider == trace.SpanFromContext(context.Background()).TracerProvider() {
		provider = otel.GetTracerProvider()
	}
	return provider.Tracer(scope).Start(ctx, validText(name), trace.WithSpanKind(kind), trace.WithAttributes(attributes...))
}

var errPanic = errors.New("the handler panicked")

// run calls f and ends the span, also if f panics.
func run[T any](ctx context.Context, span trace.Span, f func() (T, error)) (result T, err error) {
	err = errPanic
	defer func() { end(ctx, span, err) }()
	return f()
}

// end ends a span with the error of its call. A call that the caller has cancelled has not failed.
func end(ctx context.Context, span trace.Span, err error) {
	switch {
	case err == nil:
	case err != errPanic && callerror.Of(ctx, err) == callerror.Canceled:
		span.AddEvent("canceled")
	default:
		span.SetStatus(codes.Error, errorText(err))
		span.SetAttributes(attribute.String("error.type", errorType(ctx, err)))
	}
	span.End()
}

func errorType(ctx context.Context, err error) string {
	if err == errPanic {
		return "panic"
	}
	if code, ok := callerror.Find[transport.Code](err); ok {
		return validText(string(code))
	}
	switch callerror.Of(ctx, err) {
	case callerror.TimedOut:
		return "timeout"
	case callerror.Rejected:
		return "rejected"
	case callerror.NotSent:
		return "not_sent"
	}
	return "_OTHER"
}

// addressAttributes returns the address of a "server" or "client", and its port if the name has one.
func addressAttributes(side, name string) []attribute.KeyValue {
	name = validText(name)
	if host, port, err := net.SplitHostPort(name); err == nil {
		if number, err := strconv.ParseUint(port, 10, 16); err == nil {
			return []attribute.KeyValue{attribute.String(side+".address", host), attribute.Int(side+".port", int(number))}
		}
	}
	return []attribute.KeyValue{attribute.String(side+".address", name)}
}

// quotedURL matches a URL with a query or a fragment, quoted as in a url.Error. Its group is the part before them.
var quotedURL = regexp.MustCompile(`"((?:\w+:/)?/(?:[^"\\?#]|\\.)*)[?#](?:[^"\\]|\\.)*"`)

// errorText returns the text of an error without the queries of its URLs, which can contain secrets. It
// searches the text, because some errors, such as that of an open breaker, quote another without wrapping it.
func errorText(err error) string { return quotedURL.ReplaceAllString(validText(err.Error()), `"$1"`) }

// validText replaces invalid UTF-8, which the strings of OTLP must not contain.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
