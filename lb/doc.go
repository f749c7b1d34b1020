// Package lb spreads the calls of a client over several backends and avoids
// backends that are slow, failing or gone.
//
// With net/http, wrap the transport of the client:
//
//	balancer, err := lb.New(lb.Config{}, lb.Backend{Name: "10.0.0.1:80"}, lb.Backend{Name: "10.0.0.2:80"})
//	...
//	client := &http.Client{Transport: lb.RoundTripper(balancer, nil)}
//
// For any other protocol, make each call with [Do]:
//
//	profile, err := lb.Do(ctx, balancer, lb.Request{}, func(ctx context.Context, backend lb.Backend) (Profile, error) {
//		return fetchProfile(ctx, backend.Name)
//	})
//
// [Run] is for functions that return only an error. If a call does not fit into a function, use
// [Balancer.Pick] and [Pick.Done].
//
// # Choosing a policy
//
//   - [LatencyAware], the default, prefers backends that answer quickly and without
//     errors. It suits nearly every service.
//   - [PowerOfTwo] and [LeastConnections] compare only the calls in flight. Use
//     LeastConnections with few backends and calls of very different length.
//   - [RoundRobin], [Weighted] and [Random] ignore load and latency. Use them for
//     equal calls to equal backends, or for exact shares such as a canary's.
//   - [ConsistentHash] and [Maglev] send equal keys to the same backend. Use them for
//     backends that cache. ConsistentHash also limits the load of each backend.
//   - [PolicyFunc] is a policy of your own.
//
// Flags, JSON and YAML can name the policy: see Config.PolicyText.
//
// # Finding and checking backends
//
//   - A [Watcher] looks up the backends of a service, in [DNS] or with your own
//     [Resolver], and updates the Balancer when they change.
//   - Backends with a higher Backend.Priority are backups. They get calls while the better
//     ones are down.
//   - A [Checker] checks the health of each backend over HTTP, TCP or gRPC.
//   - A [Report] is for the other side: it serves the health of your own service.
//
// A Balancer also notices failing backends by itself. After 5 failures in a row it
// ejects a backend: the backend gets no calls for 10 seconds, and longer the next
// time. [EjectionConfig] changes this.
//
// # What to know
//
//   - The package does not repeat calls that may have been sent. Package retry does, and
//     [AvoidTried] and [Tried] send each attempt to a different backend. For requests that are
//     not idempotent, such as payments, the backends then need a shared retry.Store. Otherwise
//     a request can be carried out twice.
//   - Calls that your own side refuses, such as an open circuit breaker or a rate limit, go to
//     the next backend. With [RoundTripper], so do requests that cannot connect, up to five
//     times. Neither refused nor cancelled calls count as failures.
//     [docs/resilience.md] shows the layers of a call in the right order.
//   - A backend that answers 429 is not ejected. LatencyAware, PowerOfTwo and LeastConnections
//     send it few calls. The other policies keep their shares and keys.
//   - If you use Pick, call [Pick.Done] after every call, even if the call panics. Otherwise it
//     counts as in flight forever.
//   - If too few backends are healthy, the Balancer uses the unhealthy ones as well, so
//     that the remaining ones are not overloaded. See Config.PanicThreshold.
//   - A backend that joins or recovers gets few calls at first. See Config.SlowStart.
//   - Each Balancer learns only from its own calls. Clients do not share what they know.
//   - Pick and Done take well below a microsecond and do not allocate.
//
// [docs/resilience.md]: https://github.com/parley-go/parley/blob/main/docs/resilience.md
package lb
