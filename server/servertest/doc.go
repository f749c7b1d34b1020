// Package servertest tests a service that is built on package server under random faults.
//
// It runs your state machine and handlers on several simulated machines, with the real
// connections, TLS, discovery and log. It breaks the machines, does the work of an operator, and
// compares what the nodes say about themselves with what then happens. You give it one function,
// which starts a node as your main function does:
//
//	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
//		servertest.Run(t, seed, func(config server.Config) (servertest.Node, error) {
//			config.Raft.StateMachine = newOrders()
//			s, err := server.Start(config)
//			...
//			return servertest.Node{Server: s, Admin: page, Write: write, Read: read}, nil
//		})
//	})
//
// A seed takes about three minutes of virtual time. A failure prints the actions in words, the
// broken rule and the seed. To search longer, run SIM_SEEDS=1000 go test.
//
// # Faults
//
// A seed chooses the size of the cluster, the settings for snapshots, and three actions. Nodes
// crash and get new IP addresses, links fail, disks fill up, stall or get lost, clocks are wrong,
// certificates end, and DNS is down. The operator adds, removes and replaces nodes, rolls out a
// version, and recovers from a lost majority. docs/simulation.md lists the actions and the rules.
// Later releases will add to both, so a seed can get another meaning.
//
// # What to know
//
// A seed repeats its plan, but not every detail of a run, because TLS and the scheduler of Go
// have random numbers of their own. If a failure does not repeat at once, use go test -count=10.
//
// Snapshot must write the same bytes for the same state, so sort the keys of a map. The state
// must be in memory, because a database of your own would not be on the simulated disk.
//
// The limits of package sim apply. In particular, the service must not use the real network, and
// its goroutines must end when its server is closed. Server.Serve listens on the simulated one.
package servertest
