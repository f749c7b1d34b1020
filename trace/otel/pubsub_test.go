package tracing_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/pubsubtest"
	tracing "github.com/parley-go/parley/trace/otel"
)

func openBroker(t *testing.T, dir string) (pubsub.Broker, func() error) {
	log, err := pubsub.OpenLog(dir, pubsub.LogConfig{SegmentSize: 64 << 10})
	require.NoError(t, err)
	return tracing.Broker(log), log.Close
}

func TestBrokerPassesTheSuite(t *testing.T) {
	pubsubtest.TestBroker(t, pubsubtest.Config{Open: openBroker, VirtualTime: true, Extended: true})
}

func TestDeliveriesContinueTheTraceAfterARestart(t *testing.T) {
	exporter, dir := record(t), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		broker, closeBroker := openBroker(t, dir)
		ctx, _ := otel.Tracer("").Start(t.Context(), "request")
		_, err := broker.Append(ctx, "orders", "ada", nil)
		require.NoError(t, errors.Join(err, closeBroker()))

		broker, closeBroker = openBroker(t, dir)
		defer closeBroker()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err = broker.Consume(ctx, "orders", pubsub.Group{Name: "billing"}, func(ctx context.Context, m pubsub.Message) error {
			switch m.Delivery {
			case 1:
				return errors.New("card declined")
			case 2:
				panic("bug")
			case 3:
				<-ctx.Done()
				return ctx.Err()
			}
			cancel()
			return nil
		})
		require.ErrorIs(t, err, context.Canceled)
	})
	send, all := spans(exporter)["send orders producer"], exporter.GetSpans()
	require.Equal(t, "1", attributes(send.Attributes)["messaging.message.id"])
	require.Len(t, all, 5)
	for i, failure := range []string{"card declined", "panicked", "lease lost", "^$"} {
		span := all[i+1]
		require.Equal(t, "process orders", span.Name)
		require.Equal(t, send.SpanContext.SpanID(), span.Parent.SpanID())
		require.Equal(t, strconv.Itoa(i+1), attributes(span.Attributes)["parley.pubsub.delivery"])
		require.Regexp(t, failure, span.Status.Description)
	}
}

func TestTraceIsLeftOutIfItDoesNotFit(t *testing.T) {
	record(t)
	broker, closeBroker := openBroker(t, t.TempDir())
	defer closeBroker()
	ctx, _ := otel.Tracer("").Start(t.Context(), "request")
	for _, size := range []int{1, pubsub.MaxHeaders - 1} {
		headers := []pubsub.Header{{Name: "h", Value: strings.Repeat("v", size)}, {}}
		_, err := broker.Append(ctx, "orders", "", nil, headers[:1]...)
		require.NoError(t, err)
		require.Zero(t, headers[1], "the caller's slice is unchanged")
	}
	var traced []bool
	for m, err := range broker.Read(ctx, "orders", nil) {
		require.NoError(t, err)
		traced = append(traced, trace.SpanContextFromContext(tracing.MessageContext(ctx, m)).IsValid())
	}
	require.Equal(t, []bool{true, false}, traced)
}

func TestBrokerHasTheInterfacesOfTheWrappedOne(t *testing.T) {
	var log *pubsub.Log
	type batches struct {
		pubsub.Broker
		pubsub.BatchAppender
	}
	type admin struct {
		pubsub.Broker
		pubsub.Admin
	}
	interfacesOf := func(b pubsub.Broker) (has [2]bool) {
		_, has[0] = b.(pubsub.BatchAppender)
		_, has[1] = b.(pubsub.Admin)
		return has
	}
	for _, b := range []pubsub.Broker{log, batches{}, admin{}, struct{ pubsub.Broker }{}} {
		require.Equal(t, interfacesOf(b), interfacesOf(tracing.Broker(b)), "%T", b)
	}
}

func TestMessagesGetTheTraceUnlessTheyHaveOne(t *testing.T) {
	const earlier = "11112222333344445555666677778888"
	exporter := record(t)
	broker, closeBroker := openBroker(t, t.TempDir())
	defer closeBroker()
	ctx, span := otel.Tracer("").Start(t.Context(), "relay")
	header := pubsub.Header{Name: "traceparent", Value: "00-" + earlier + "-1111222233334444-01"}
	_, err := broker.Append(ctx, "orders", "", nil, header)
	require.NoError(t, err)
	records := []pubsub.Record{{}, {Headers: []pubsub.Header{header}}, {}}
	_, err = broker.(pubsub.BatchAppender).AppendBatch(ctx, "orders", records)
	require.NoError(t, err)
	require.Empty(t, records[0].Headers, "the caller's records are unchanged")

	var traces []string
	for m, err := range broker.Read(ctx, "orders", nil) {
		require.NoError(t, err)
		traces = append(traces, trace.SpanContextFromContext(tracing.MessageContext(ctx, m)).TraceID().String())
	}
	relay := span.SpanContext().TraceID().String()
	require.Equal(t, []string{earlier, relay, earlier, relay}, traces)
	batch := attributes(spans(exporter)["send orders producer"].Attributes)
	require.Equal(t, "3", batch["messaging.batch.message_count"])
	require.Equal(t, "parley", batch["messaging.system.name"])
}

func TestPostponedMessageIsNoError(t *testing.T) {
	exporter := record(t)
	headers := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(remoteParent(t), headers)
	postponed := fmt.Errorf("order 7: %w", pubsub.Postpone(errors.New("not paid yet"), time.Minute))
	handle := tracing.Handler("g", func(context.Context, pubsub.Message) error { return postponed })
	require.Same(t, postponed, handle(t.Context(), pubsub.Message{Topic: "orders", Headers: headers}))
	span := spans(exporter)["process orders consumer"]
	require.Equal(t, codes.Unset, span.Status.Code)
	require.Len(t, span.Events, 1)
	require.Equal(t, "postponed", span.Events[0].Name)
	require.Equal(t, map[string]string{"reason": "order 7: not paid yet"}, attributes(span.Events[0].Attributes))
}

func TestMessageDoesNotGetTheBaggageOfAnother(t *testing.T) {
	defer otel.SetTextMapPropagator(otel.GetTextMapPropagator())
	otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}))
	ctx := tracing.MessageContext(t.Context(), pubsub.Message{Headers: map[string]string{"baggage": "user=ann"}})
	require.Equal(t, "user=ann", baggage.FromContext(ctx).String())
	require.Empty(t, baggage.FromContext(tracing.MessageContext(ctx, pubsub.Message{})).String())
}
