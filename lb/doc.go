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
// A Balancer also has outlier detection. After 5 failures in a row it ejects a backend for
// 10 seconds, and longer the next time: see [EjectionConfig]. An ejection lasts even if the
// backend recovers, so a quick rolling restart puts several times the load on the others.
//
// # Failover
//
// A call is refused if its dial fails, or if a guard on your own side rejects it: a circuit
// breaker, a bulkhead or a rate limit. Each attempt of [Do] and [RoundTripper] follows this rule:
//
//  1. Order. It asks the backends in use, then the backups, then those that earlier attempts have
//     tried, and last the ejected ones, also the untried first. It asks none twice, and no unhealthy
//     or draining one. Of a priority that is out of use because of Config.PanicThreshold, it asks
//     only the ejected ones. In panic mode, unhealthy and ejected backends are in use as well.
//  2. End. It stops when a backend may have received the call, or after six failed dials, each of
//     which it waits for. Do stops after one, and returns that error.
//  3. Busy. If a rate limit or a bulkhead has refused the call for a working backend, it leaves out
//     each ejected backend whose latest result, if repeated, would fail the call. A backend
//     counts as working unless it is ejected or its latest dial has failed.
//  4. Error. If no backend takes the call, it returns the refusal that is best for a retry: the
//     rate limit of a working backend, then a failed dial, another rate limit, a full bulkhead,
//     and an open breaker. If a dial to an available backend has failed, the first includes that
//     error, and a retry does not wait for the limit: the backend may return sooner. Among rate
//     limits of the same rank, it returns the one with the shortest wait.
//  5. Last dial. Of the backends in use and the backups, the sixth dial goes to the one whose dial
//     has failed longest ago, or not at all. So failing requests reach each of them in turn, and
//     an old failure never keeps away the call that would show a recovery.
//
// # What to know
//
//   - The package does not repeat calls that may have been sent. Package retry does, and
//     [AvoidTried] and [Tried] send each attempt to a different backend. For requests that are
//     not idempotent, such as payments, the backends then need a shared retry.Store. Otherwise
//     a request can be carried out twice.
//   - Calls that a guard rejects or that the caller cancels do not count as failures.
//     [docs/resilience.md] shows the layers of a call in the right order.
//   - A backend that answers 429 is not ejected. LatencyAware, PowerOfTwo and LeastConnections
//     send it few calls. The other policies keep their shares and keys.
//   - If you use Pick, call [Pick.Done] after every call, even if the call panics. Otherwise it
//     counts as in flight forever.
//   - If too few backends are healthy, the Balancer uses the unhealthy ones as well, so
//     that the remaining ones are not overloaded. See Config.PanicThreshold.
//     Their breakers count these calls, and may stay open longer after an outage. So may those
//     of ejected backends that get calls as the last resort.
//   - A backend that joins or recovers gets few calls at first. See Config.SlowStart.
//   - Each Balancer learns only from its own calls. Clients do not share what they know.
//   - Pick and Done take well below a microsecond and do not allocate.
//
// [docs/resilience.md]: https://github.com/parley-go/parley/blob/main/docs/resilience.md
package lb
