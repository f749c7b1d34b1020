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
//   - transport/tcp connects processes and machines, with mutual TLS (mTLS).
//   - transport/mem connects nodes within one process.
//   - transport/sim simulates a network with faults, for tests.
//
// # Errors of handlers
//
// The caller gets a [RemoteError] with the text of the handler's error. For an answer that
// the caller has to recognize, such as "not found", return or wrap a [Code].
//
// # Metadata and interceptors
//
// A call can carry values alongside its request, such as a trace context. The caller adds
// them with [WithMetadata], and the handler reads them with [IncomingMetadata]. The
// caller's deadline propagates automatically, and the handler's context ends when
// the caller's is cancelled or times out.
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
// Every queue is bounded. Send never blocks, and returns [ErrOverflow] if its queue is
// full. Call may wait for memory, as each implementation describes, before it returns that
// error. A slow receiver delays only the messages to itself.
//
// # What to know
//
// A protocol of this module, such as a raft.Host or a quorum.Store, does not start if another
// one uses its service name on the same node. That check needs tcp, mem or sim.
//
// A message may be lost, for example with its connection. Use a call if the sender has to
// know.
//
// After [ErrUnreachable] the handler may have run. Retry such a call only if the service is your
// own, and handling it twice does no harm.
//
// Split data of more than 64 KiB into several calls, so that a lost connection costs
// little.
//
// # Rules for implementations and wrappers
//
// The protocols rely on the documentation of [Transport] and on these rules. They also
// apply to interceptors, and to a proxy or a service mesh between the nodes.
//
//  1. Never retry a call that may have arrived, so turn off retries and hedging. The answer to a
//     second attempt can say that nothing has happened, and raft then applies a command twice.
//  2. If a call has certainly not left this node, return an [ErrUnreachable] with a method NotSent()
//     bool that returns true. Wrapping a dial error is not enough. Without the method, commands fail
//     with raft.ErrUncertain from the crash of a leader until the next one is elected.
//  3. Pass the [Code] of a handler's error to the caller, and wrap errors with %w. Protocols use
//     codes for answers such as "still loading".
//  4. Deliver the messages of a node that has restarted, beginning with its first one.
//  5. Continue if a handler ends its goroutine with runtime.Goexit, as a failed test does.
//  6. Avoid head-of-line blocking: let small calls overtake large ones, and do not queue the messages
//     of one service behind those of another. Otherwise, on a slow link, raft and pbft replace their
//     leader, and gossip joins late.
//  7. Do not shed the calls of a protocol in a Serve interceptor. Quorum and raft take such an error for
//     a failure of the node.
//  8. Give a wrapper the method Unwrap() Transport. The check of service names, the discovery of
//     gossip and the simulator need it to find the Transport inside.
//
// Run transporttest.Run on your Transport with all its wrappers. That package says which rules it
// cannot check.
package transport
