// Package sim tests services under network faults, in virtual time, and reproduces a
// failure from its seed.
//
// A test runs several nodes in one process. Their network drops and delays messages as the
// test demands, and a minute of timeouts takes milliseconds. Servers and clients run
// unmodified, if they can be given a net.Listener and a dial function:
//
//	func TestShopSurvivesPartition(t *testing.T) {
//		sim.Seeds(t, 100, func(t *testing.T, seed uint64) {
//			sim.Run(t, sim.Config{Seed: seed, Faults: sim.Faults{Drop: 0.02}}, func(w *sim.World) {
//				listener, err := w.Join("stock").Listen("tcp", ":80")
//				...
//				server := &http.Server{Handler: stockHandler}
//				defer server.Close()
//				go server.Serve(listener)
//
//				client := &http.Client{
//					Transport: &http.Transport{DialContext: w.Join("shop").DialContext},
//					Timeout:   time.Second,
//				}
//				w.Partition([]string{"shop"}, []string{"stock"})
//				_, err = client.Get("http://stock/books") // fails after a second of virtual time
//				w.Heal()
//				_, err = client.Get("http://stock/books") // works again
//			})
//		})
//	}
//
// gRPC, pgx, go-redis and other clients have an option like http.Transport.DialContext.
// Services that use transport.Transport get a
// [Transport], which implements it.
//
// # Faults
//
//   - [World.Partition] and [World.Cut] drop all messages between nodes.
//   - [Link.Set] and [Config] drop, delay, duplicate and reorder some of them, and limit the
//     bandwidth.
//   - [Uneven] gives each link its own delay and bandwidth, chosen by the seed.
//   - [World.Hold] delays messages until [World.Release].
//   - [World.Crash] stops a node, and [World.Restart] starts it again.
//   - [World.Pause] stops the network of a node until [World.Resume].
//
// # Machines
//
// A node also has a disk and a wall clock. The field Machine puts raft/wal, a pubsub.Log or a whole
// server on it:
//
//	log, err := wal.Open("/data", wal.Config{Machine: w.Join("a")})
//
// A machine has further faults:
//
//   - [World.SetDisk] fills or stalls the disk, [World.Wipe] empties it, and a crash loses what was
//     not fsynced.
//   - [World.SetClock] sets the clock, and [Transport.Now] reads it.
//   - [World.SetDNS], [World.FailDNS] and [World.Renumber] change names and addresses.
//
// Package server/servertest injects all these faults at random.
//
// # What the seed decides
//
// The same seed gives the same run, also with the race detector, apart from the exceptions below. If a
// test fails, its log has the command that reproduces the run. The seed decides what the
// network does, what [World.Rand] returns, and the random numbers that this library draws by
// default. It does not decide what Go leaves unspecified, such as the order of goroutines that wake at
// the same instant. [docs/simulation.md] lists these exceptions, and how to avoid them.
//
// # Where the simulation is kinder than reality
//
//   - Work takes no virtual time, so a simulation hides an overloaded processor, such as a backlog that never
//     drains because each waiting call makes the others cost more.
//   - A crash always resets the node's connections, and a dial to its port or to its old IP address fails at
//     once. A real machine that loses power is silent, so its peers wait for their timeouts. To test that,
//     call [World.Partition] before [World.Crash].
//   - A process never freezes. [World.Pause] stops only its network.
//   - While a link is cut in one direction, an open connection still carries up to 256 KiB in the other. Real
//     TCP stops earlier, because it gets no acknowledgements.
//   - Send limits the number of waiting messages, but not their bytes.
//   - With the default links, answers arrive together and always in time. Set Config.Uneven, and keep the
//     load running while a node catches up.
//   - A crash loses writes that were not synced, but it seldom leaves a sector half written.
//
// # What to know
//
// A goroutine cannot be killed. Everything that a node runs should stop with
// [Transport.Context], so that a crash stops it. Package os
// uses the real disk, as bolt and Pebble do, and time.Now is the same on all nodes.
//
// Virtual time stands still while a goroutine waits for a sync.Mutex. So a test hangs if it calls a
// log while it holds a mutex that another goroutine needs.
//
// A timer or channel works only in the run that made it. Keep none in a package variable, and do not
// use a library that pools timers in a parallel test outside of the simulation.
//
// A test in a World must not wait for anything outside of it, such as the real network or
// another process. After a few seconds it panics with the stacks of the goroutines that wait.
//
// If a test reads without a lock what a handler wrote, the race detector reports a data race,
// even if the test slept until the handler had finished. Call [World.Wait] before the read.
// If Go 1.26 fails with "ThreadSanitizer: CHECK failed" (golang/go#78156), run the test again.
//
// In a test binary that imports this package, Go's own resolver looks up names, even outside
// of a World, as with GODEBUG=netdns=go.
//
// [docs/simulation.md]: https://github.com/parley-go/parley/blob/main/docs/simulation.md
package sim
