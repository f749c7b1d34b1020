// Package transport defines how the nodes of a cluster talk to each other. All protocols of
// this module use its [Transport] interface, so they run over TCP, in one process, and in a
// simulated network without changes.
//
// A node calls a service of another node and gets a response, or sends it a one-way
// message:
//
//	b.Serve("greet", func(ctx context.Context, from string, request []byte) ([]byte, error) {
//		return fmt.Appendf(nil, "hello %s", request), nil
//	})
//	...
//	response, err := a.Call(ctx, "node-b", "greet", []byte("world"))
//
// # Choosing an implementation
//
//   - transport/tcp connects processes and machines, with mutual TLS.
//   - transport/mem connects nodes within one process.
//   - transport/sim simulates a network with faults, for tests.
//
// To write another implementation, run transporttest.Run on it.
//
// # Errors of handlers
//
// The caller gets a [RemoteError] with the text of the handler's error. For an answer that
// the caller has to recognize, such as "not found", return or wrap a [Code].
//
// # Metadata and interceptors
//
// A call can carry values beside its request, such as a trace context. The caller adds them
// with [WithMetadata], and the handler reads them with [IncomingMetadata]. The deadline of
// the caller travels by itself, and the handler's context ends when the caller's does.
//
// [Intercept] runs a function around all calls that a node makes or handles, for example to
// log, trace or authorize them.
//
// # Guarantees
//
// One-way messages from one sender to one service arrive at most once and in the order in
// which they were sent. There is no order between different services or senders, or between
// messages and calls.
//
// Every queue is bounded. Send never waits, and returns [ErrOverflow] if its queue is full.
// Call may wait for memory, as each implementation describes, before it returns that error.
// A slow receiver delays only the messages to itself.
//
// # What to know
//
// A protocol of this module, such as a raft.Host or a quorum.Store, does not start if another
// one uses its service name on the same node. That check needs tcp, mem or sim. If you wrap one
// of them in a type of your own, give the type a method Unwrap() Transport.
//
// A message may be lost, for example with its connection. Use a call if the sender has to
// know.
//
// After [ErrUnreachable] the handler may have run. Repeat such a call only if handling it
// twice does no harm.
//
// Split data of more than 64 KiB into several calls, so that a lost connection costs
// little.
package transport
