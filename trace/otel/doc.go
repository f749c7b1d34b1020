// Package tracing shows in OpenTelemetry what this library does with a request: attempts, the
// backends that they were sent to, rejections by breakers, calls to other nodes, Raft commands and
// messages.
//
// Wrap the function that calls a backend, and the breaker. Set OnRetry in the policy:
//
//	policy := retry.Policy{OnRetry: tracing.OnRetry}
//	profile, err := retry.Do(ctx, policy, func(ctx context.Context) (Profile, error) {
//		return lb.Do(ctx, balancer, request, tracing.Backend("fetch profile", fetch))
//	})
//
// Each attempt is then a span with the name of its backend. For HTTP, put otelhttp.NewTransport inside
// the round trippers of this library instead. For gRPC, use otelgrpc.
//
// # Calls between nodes
//
// Transport adds a span to each call between two nodes, on both sides. So a trace propagates to the
// node that handles the call:
//
//	node, err := tcp.Listen("node-a", ":7946", config)
//	...
//	t := tracing.Transport(node) // for raft.Config.Transport, or for your own calls
//
// # Commands and messages
//
// Proposals adds a span to each Raft command. With Broker, a trace propagates to the handler that
// gets a message, even in another process or after a restart:
//
//	result, err := tracing.Proposals("orders", raftNode).Propose(ctx, command)
//	broker := tracing.Broker(log) // for producers and for consumers
//	charge = tracing.Handler("billing", charge) // for kafka.Consume
//
// # What to know
//
// Only calls that belong to a trace have spans: the context must contain a span, for example from
// otelhttp.NewHandler. So the messages that protocols send by themselves, such as heartbeats, are not
// recorded. Baggage propagates without a span, too. A span uses the TracerProvider of its parent, or
// the one given to otel.SetTracerProvider if the parent is remote.
//
// A span that fails has the attribute error.type: a transport.Code, "timeout", "rejected", "not_sent",
// "panic" or "_OTHER". Its status and the events contain the text of the error, without the query of a URL.
// A handler that returns pubsub.Postpone has not failed, and its span gets the event "postponed".
//
// One-way messages of a transport and the events of a pubsub.Bus do not carry the trace.
package tracing
