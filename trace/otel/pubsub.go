package tracing

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/parley-go/parley/pubsub"
)

// Broker returns a broker that works like b. If a call of Append belongs to a trace, it gets a span
// "send <topic>", and the trace travels in the headers of the message. Each delivery of this message to a
// handler is a child span "process <topic>", so retries show. Consumers use the TracerProvider that was
// given to otel.SetTracerProvider.
//
// If the headers would exceed pubsub.MaxHeaders, Append leaves out the baggage, or the whole trace.
func Broker(b pubsub.Broker) pubsub.Broker { return &broker{b} }

// MessageContext returns ctx with the trace of a message in place of its own. Use it in loops over Read
// and Follow. If the message has no trace, the result has none.
func MessageContext(ctx context.Context, m pubsub.Message) context.Context {
	return propagator().Extract(trace.ContextWithSpanContext(ctx, trace.SpanContext{}), propagation.MapCarrier(m.Headers))
}

type broker struct{ pubsub.Broker }

func (b *broker) Append(ctx context.Context, topic, key string, value []byte, headers ...pubsub.Header) (offset pubsub.Offset, err error) {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return b.Broker.Append(ctx, topic, key, value, addTrace(ctx, topic, headers)...) // there can be baggage
	}
	ctx, span := start(ctx, "send "+topic, trace.SpanKindProducer, messagingAttributes("send", topic)...)
	return run(ctx, span, func() (pubsub.Offset, error) {
		offset, err := b.Broker.Append(ctx, topic, key, value, addTrace(ctx, topic, headers)...)
		if err == nil {
			span.SetAttributes(messageID(offset))
		}
		return offset, err
	})
}

// addTrace returns the headers with as much of the trace as fits.
func addTrace(ctx context.Context, topic string, headers []pubsub.Header) []pubsub.Header {
	for _, p := range []propagation.TextMapPropagator{propagator(), propagation.TraceContext{}} {
		values, all := propagation.MapCarrier{}, slices.Clip(headers)
		p.Inject(ctx, values)
		for name, value := range values {
			all = append(all, pubsub.Header{Name: name, Value: value})
		}
		if pubsub.CheckMessage(topic, "", nil, all...) == nil {
			return all
		}
	}
	return headers
}

func (b *broker) Consume(ctx context.Context, topic string, group pubsub.Group, handle pubsub.Handler) error {
	if handle == nil {
		return b.Broker.Consume(ctx, topic, group, nil) // returns ErrInvalid
	}
	return b.Broker.Consume(ctx, topic, group, func(ctx context.Context, m pubsub.Message) error {
		ctx = MessageContext(ctx, m)
		if !trace.SpanContextFromContext(ctx).IsValid() {
			return handle(ctx, m)
		}
		ctx, span := otel.Tracer(scope).Start(ctx, "process "+topic, trace.WithSpanKind(trace.SpanKindConsumer),
			trace.WithAttributes(messagingAttributes("process", topic)...),
			trace.WithAttributes(messageID(m.Offset), attribute.String("messaging.consumer.group.name", group.Name), attribute.Int("parley.pubsub.delivery", m.Delivery)))
		err := errPanic
		defer func() {
			if cause := context.Cause(ctx); err != nil && errors.Is(cause, pubsub.ErrLeaseLost) {
				end(context.WithoutCancel(ctx), span, cause) // end would ignore the error of a canceled ctx
			} else {
				end(ctx, span, err)
			}
		}()
		err = handle(ctx, m)
		return err
	})
}

func messagingAttributes(operation, topic string) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("messaging.system", "parley"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", topic),
	}
}

func messageID(offset pubsub.Offset) attribute.KeyValue {
	return attribute.String("messaging.message.id", strconv.FormatUint(uint64(offset), 10))
}
