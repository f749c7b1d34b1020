// Package server starts and stops the parts that a replicated service needs, in the right order:
// connections with mutual TLS, discovery of the other nodes, a Raft group with its log on disk,
// leases, and health probes.
//
//	config := server.Config{Cluster: "orders", Raft: raft.Config{StateMachine: orders}}
//	config.RegisterFlags(flag.CommandLine)
//	flag.Parse()
//	s, err := server.Start(config)
//	...
//	s.Serve(":8080", mux) // also answers /healthz and /readyz
//	s.Go(func(ctx context.Context) error { return s.Leases.Every(ctx, "report", time.Hour, report) })
//	return s.Run(ctx) // until ctx ends, for example with SIGTERM
//
// All nodes get the same flags, except for their names:
//
//	orders -name a -voters a,b,c -seeds orders.internal:7946 -dir /var/lib/orders -certificates /etc/orders
//
// Change the state with [Server.Propose]. Read it from your state machine, after a call of Barrier
// on [Server].Node if the data must not be old. The fields of a Server are the ordinary types of the
// other packages, so further protocols can use the same transport. For another combination, start
// the parts yourself.
//
// # What to know
//
// The first start needs 3 of 3, or 4 of 5 voters. Afterwards any majority is enough.
//
// A service that gets more writes than it can finish collapses: it works for callers that have left,
// and almost all calls time out. Its status then reports an overload. To prevent that, put a
// breaker.Adaptive in front of your calls, as examples/service shows.
//
// A node that is not among the voters waits, and is not ready, until an operator adds it. There are
// two Raft groups, "state" and "lease", so add it to both. No node is added or removed by itself.
//
// Give each cluster its own Config.Cluster or its own authority. Otherwise a node whose Seeds lead to
// another cluster can take the place of the member with its name there.
//
// A node with an empty disk does not help to start a group if gossip shows a node that has data of
// it. So let Seeds name all nodes, also later ones. To begin anew on purpose, stop all nodes first.
// If no seed answers or DNS fails, a single first voter begins after 10 s. It begins at once if Seeds
// lead only to itself. So remove Voters after the first start.
//
// A node that has only a backup searches in the same way. It starts no group while a node with newer
// data runs, and for 15 s after that. It cannot know of stopped nodes, so remove Backup after a restore.
//
// A node takes and renews leases only while CheckReady of the group "state" succeeds. So a node that is
// cut off, removed, or not added yet leaves the jobs to others. If that group has no leader for about the
// TTL, all leases end.
//
// A node whose certificate has ended keeps its open connections, but gets no new ones. So it hands
// the leadership of its groups to a voter with a valid certificate.
//
// /readyz fails while the node has not caught up, has no majority, or is stopping, and says why. It
// passes on a node that is only busy, as [raft.Node.CheckAvailable] defines it, so call Barrier before
// a read that must be fresh. Whether a majority can also save is in the status of package admin.
// /healthz succeeds as long as the server runs. If the disk or the state machine fails, Run returns
// the cause, so that the process can end.
//
// # Added groups
//
// An added group is a Raft group on Host other than "state" and "lease", such as a shard. [Server.StartGroup]
// starts one, and states when it may begin. The program examples/shards shows how, and its README says when
// that pays. Use admin.RaftHost for the status page.
//
// If an added group fails, Run returns the cause after 10 s, unless the program has closed its node by then.
// The program may then start the group again.
//
// /readyz and CanStop include the added groups, except those that have never had data: see
// [raft.Status].NewGroup. So a node is not ready while it waits to be added to an existing group, or for its data.
//
// All this also holds for a group from Host.Start with your own storage. But such a group has no guard: first
// voters with empty disks start it again, even beside nodes that have its data. To give its log to StartGroup,
// move the directory into Config.Dir while the node is stopped, and name it after the group.
package server
