package tracing_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/retry"
	tracing "github.com/parley-go/parley/trace/otel"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/tcp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// record records the spans of a test.
func record(t *testing.T) *tracetest.InMemoryExporter {
	exporter := tracetest.NewInMemoryExporter()
	provider := trace.NewTracerProvider(trace.WithSyncer(exporter))
	otel.SetTracerProvider(provider)
	t.Cleanup(func() { require.NoError(t, provider.Shutdown(context.Background())) })
	return exporter
}

// spans returns the spans of an exporter by their names and kinds.
func spans(exporter *tracetest.InMemoryExporter) map[string]tracetest.SpanStub {
	all := map[string]tracetest.SpanStub{}
	for _, span := range exporter.GetSpans() {
		all[span.Name+" "+span.SpanKind.String()] = span
	}
	return all
}

func attributes(values []attribute.KeyValue) map[string]string {
	all := map[string]string{}
	for _, v := range values {
		all[string(v.Key)] = v.Value.String()
	}
	return all
}

// A request goes from node a to b, and from there to c. All spans belong to one trace.
func TestTraceGoesOnAtOtherNodes(t *testing.T) {
	network, addresses := mem.NewNetwork(), map[string]string{}
	for name, join := range map[string]func(name string) (transport.Transport, error){
		"mem": func(name string) (transport.Transport, error) { return network.Join(name) },
		"tcp": func(name string) (transport.Transport, error) {
			node, err := tcp.Listen(name, "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: func(name string) (string, error) { return addresses[name], nil }})
			if err == nil {
				addresses[name] = node.Addr().String()
			}
			return node, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			exporter := record(t)
			nodes := map[string]transport.Transport{}
			for _, name := range []string{"a", "b", "c"} {
				node, err := join(name)
				require.NoError(t, err)
				defer node.Close()
				nodes[name] = tracing.Transport(node)
			}
			nodes["b"].Serve("order", func(ctx context.Context, _ string, request []byte) ([]byte, error) {
				return nodes["b"].Call(ctx, "c", "pay", request)
			})
			nodes["c"].Serve("pay", func(context.Context, string, []byte) ([]byte, error) { return nil, errors.New("no money") })

			ctx, root := otel.Tracer("").Start(t.Context(), "root")
			_, err := nodes["a"].Call(ctx, "b", "order", nil)
			require.Error(t, err)
			root.End()

			all := spans(exporter)
			require.Len(t, all, 5)
			parent := all["root internal"]
			for _, name := range []string{"order client", "order server", "pay client", "pay server"} {
				require.Equal(t, parent.SpanContext.TraceID(), all[name].SpanContext.TraceID(), name)
				require.Equal(t, parent.SpanContext.SpanID(), all[name].Parent.SpanID(), name)
				require.Equal(t, codes.Error, all[name].Status.Code, name)
				require.Contains(t, all[name].Status.Description, "no money", name)
				parent = all[name]
			}
			require.Equal(t, map[string]string{
				"rpc.system": "parley", "rpc.system.name": "parley", "rpc.method": "pay", "error.type": "_OTHER", "server.address": "c",
			}, attributes(all["pay client"].Attributes))
			require.Equal(t, map[string]string{
				"rpc.system": "parley", "rpc.system.name": "parley", "rpc.method": "pay", "error.type": "_OTHER", "client.address": "b",
			}, attributes(all["pay server"].Attributes))
		})
	}
}

// What protocols send by themselves is not recorded.
func TestCallsWithoutATrace(t *testing.T) {
	exporter := record(t)
	node, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer node.Close()
	traced := tracing.Transport(node)
	traced.Serve("heartbeat", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		require.Empty(t, transport.IncomingMetadata(ctx))
		return nil, nil
	})
	_, err = traced.Call(t.Context(), "a", "heartbeat", nil)
	require.NoError(t, err)
	require.Empty(t, exporter.GetSpans())
}

// Baggage travels with a call, but too much of it does not make the call fail.
func TestBaggage(t *testing.T) {
	exporter := record(t)
	before := otel.GetTextMapPropagator()
	otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}))
	defer otel.SetTextMapPropagator(before)
	node, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer node.Close()
	traced := tracing.Transport(node)
	traced.Serve("tenant", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		return []byte(baggage.FromContext(ctx).Member("tenant").Value()), nil
	})
	for _, tenant := range []string{"ann", strings.Repeat("x", 8000)} {
		member, err := baggage.NewMember("tenant", tenant)
		require.NoError(t, err)
		bag, err := baggage.New(member)
		require.NoError(t, err)
		exporter.Reset()
		ctx, root := otel.Tracer("").Start(baggage.ContextWithBaggage(t.Context(), bag), "root")
		ctx = transport.WithMetadata(ctx, transport.Metadata{"mine": strings.Repeat("y", 1000)})
		got, err := traced.Call(ctx, "a", "tenant", nil)
		root.End()
		require.NoError(t, err)
		if len(tenant) < 1000 {
			require.Equal(t, tenant, string(got))
		} else {
			require.Empty(t, got)
		}
		all := spans(exporter)
		require.Equal(t, all["tenant client"].SpanContext.SpanID(), all["tenant server"].Parent.SpanID())
	}
}

func TestAttempts(t *testing.T) {
	exporter := record(t)
	balancer, err := lb.New(lb.Config{Policy: lb.RoundRobin{}}, lb.Backend{Name: "one"}, lb.Backend{Name: "two"})
	require.NoError(t, err)
	guard, err := breaker.New(breaker.Config{Name: "profiles"})
	require.NoError(t, err)
	var called []string
	fetch := func(ctx context.Context, backend lb.Backend) (string, error) {
		return breaker.Do(ctx, tracing.Guard(guard), func(context.Context) (string, error) {
			if called = append(called, backend.Name); len(called) == 1 {
				return "", errors.New("connection lost")
			}
			return "ann", nil
		})
	}
	ctx, root := otel.Tracer("").Start(t.Context(), "root")
	policy := retry.Policy{Backoff: retry.Constant(0), OnRetry: tracing.OnRetry}
	name, err := retry.Do(ctx, policy, func(ctx context.Context) (string, error) {
		return lb.Do(ctx, balancer, lb.Request{}, tracing.Backend("fetch", fetch))
	})
	require.NoError(t, err)
	require.Equal(t, "ann", name)
	require.NoError(t, guard.SetMode(breaker.ForceOpen))
	_, err = tracing.Attempt("again", func(ctx context.Context) (string, error) { return fetch(ctx, lb.Backend{}) })(ctx)
	require.ErrorIs(t, err, breaker.ErrOpen)
	root.End()

	all := exporter.GetSpans()
	require.Len(t, all, 4)
	require.Equal(t, map[string]string{"server.address": called[0], "error.type": "_OTHER"}, attributes(all[0].Attributes))
	require.Equal(t, "connection lost", all[0].Status.Description)
	require.Equal(t, map[string]string{"server.address": called[1]}, attributes(all[1].Attributes))
	require.Equal(t, codes.Unset, all[1].Status.Code)
	require.Equal(t, "rejected", all[2].Events[0].Name)
	require.Contains(t, attributes(all[2].Events[0].Attributes)["error"], "profiles")
	require.Len(t, all[3].Events, 1)
	require.Equal(t, map[string]string{"failed_attempts": "1", "error": "connection lost", "wait": "0s"}, attributes(all[3].Events[0].Attributes))
}

// A hedge that is cancelled because another one was faster has not failed.
func TestCanceledAttempt(t *testing.T) {
	exporter := record(t)
	ctx, root := otel.Tracer("").Start(t.Context(), "root")
	defer root.End()
	ctx, cancel := context.WithCancel(ctx)
	_, err := tracing.Attempt("slow", func(ctx context.Context) (any, error) {
		cancel()
		return nil, ctx.Err()
	})(ctx)
	require.ErrorIs(t, err, context.Canceled)
	span := spans(exporter)["slow internal"]
	require.Equal(t, codes.Unset, span.Status.Code)
	require.Equal(t, "canceled", span.Events[0].Name)
}

// A call that had to wait for a bulkhead says so.
func TestWaitedForAGuard(t *testing.T) {
	exporter := record(t)
	pool, err := breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: 1})
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		ctx, root := otel.Tracer("").Start(t.Context(), "root")
		first, err := pool.Acquire(ctx)
		require.NoError(t, err)
		time.AfterFunc(5*time.Millisecond, func() { first.Report(breaker.Success) })
		second, err := tracing.Guard(pool).Acquire(ctx)
		require.NoError(t, err)
		second.Report(breaker.Success)
		root.End()
	})
	event := exporter.GetSpans()[0].Events[0]
	require.Equal(t, "waited", event.Name)
	require.Equal(t, map[string]string{"wait": "5ms"}, attributes(event.Attributes))
}
