package tracing_test

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/pubsub"
	tracing "github.com/parley-go/parley/trace/otel"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

func remoteParent(t *testing.T) context.Context {
	headers := map[string]string{"traceparent": "00-" + strings.Repeat("1", 32) + "-" + strings.Repeat("2", 16) + "-01"}
	return tracing.MessageContext(t.Context(), pubsub.Message{Headers: headers})
}

func TestParentWithoutAProviderHasChildren(t *testing.T) {
	exporter := record(t)
	local := trace.ContextWithSpanContext(t.Context(), trace.SpanContextFromContext(remoteParent(t)).WithRemote(false))
	for ctx, want := range map[context.Context]int{remoteParent(t): 1, local: 1, t.Context(): 0} {
		exporter.Reset()
		_, err := tracing.Attempt("get", func(context.Context) (int, error) { return 0, nil })(ctx)
		require.NoError(t, err)
		require.Len(t, exporter.GetSpans(), want)
	}
}

func TestFailedSpanHasAnErrorType(t *testing.T) {
	for want, fail := range map[string]func() error{
		"panic":    func() error { panic("bug") },
		"timeout":  func() error { return context.DeadlineExceeded },
		"not_sent": func() error { return lb.ErrNoBackends },
		"gone":     func() error { return fmt.Errorf("row: %w", transport.Code("gone")) },
	} {
		exporter := record(t)
		func() {
			defer func() { require.Equal(t, want == "panic", recover() != nil) }()
			_, _ = tracing.Backend("get", func(context.Context, lb.Backend) (int, error) { return 0, fail() })(remoteParent(t), lb.Backend{Name: "[::1]:8080"})
		}()
		span := exporter.GetSpans()[0]
		require.Equal(t, codes.Error, span.Status.Code)
		require.Equal(t, map[string]string{"error.type": want, "server.address": "::1", "server.port": "8080"}, attributes(span.Attributes))
	}
}

func TestBaggageWithoutASpanAndFullMetadata(t *testing.T) {
	record(t)
	defer otel.SetTextMapPropagator(otel.GetTextMapPropagator())
	otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}))
	node, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer node.Close()
	traced := tracing.Transport(node)
	traced.Serve("s", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		return []byte(baggage.FromContext(ctx).String()), nil
	})
	tenant, err := baggage.Parse("tenant=ann")
	require.NoError(t, err)
	got, err := traced.Call(baggage.ContextWithBaggage(t.Context(), tenant), "a", "s", nil)
	require.NoError(t, err)
	require.Equal(t, "tenant=ann", string(got))

	full := transport.Metadata{"k": strings.Repeat("x", transport.MaxMetadata-10)}
	_, err = traced.Call(transport.WithMetadata(remoteParent(t), full), "a", "s", nil)
	require.NoError(t, err)
}

func TestSpansHaveNoQueries(t *testing.T) {
	failed := func(address string) error { return &url.Error{Op: "Get", URL: address, Err: io.EOF} }
	for want, err := range map[string]error{
		`Get "https://shop.test/a": EOF`:                 failed(`https://shop.test/a?token="secret"&b=?`),
		`Get "http://shop.test": EOF`:                    failed("http://shop.test#secret"),
		`last failure: Get "/a": EOF`:                    fmt.Errorf("last failure: %v", failed("/a?secret")),
		`Get "http://a/": EOF; Get "http://b/": EOF`:     fmt.Errorf("%w; %w", failed("http://a/?secret"), failed("http://b/?secret")),
		`Get "http://shop.test/": EOF? No key is "why?"`: fmt.Errorf(`%w? No key is "why?"`, failed("http://shop.test/")),
	} {
		t.Run(want, func(t *testing.T) {
			exporter := record(t)
			_, _ = tracing.Attempt("fetch", func(ctx context.Context) (int, error) {
				tracing.OnRetry(ctx, 1, err, 0)
				return 0, err
			})(remoteParent(t))
			span := spans(exporter)["fetch internal"]
			require.Equal(t, want, span.Status.Description)
			require.Equal(t, want, attributes(span.Events[0].Attributes)["error"])
		})
	}
}
