// Package replicate keeps named values of package crdt the same on all nodes of a cluster. Every
// node reads and changes its own copy, also while it cannot reach the others.
//
//	carts, err := replicate.Start(crdt.NewORSet[string], replicate.Config{
//		Transport: t, Service: "carts", Peers: []string{"a", "b", "c"},
//		Storage: log, // from wal.Open; optional
//	})
//	...
//	defer carts.Close()
//	err = carts.Ready(ctx) // this node has caught up
//	err = carts.Update(ctx, "ann", func(s *crdt.ORSet[string]) { s.Add("milk") })
//	err = carts.View(ctx, "ann", func(s *crdt.ORSet[string]) { n = s.Len() })
//
// A [Store] holds values of one type. It suits up to about 50 nodes, each of which has all values
// in memory. The example of [Store.SetPeers] takes the peers from package gossip. The other examples
// show feature flags, presence and counters.
//
// # Guarantees
//
//   - Nodes that reach each other, also through other nodes, end with equal values. A node sends
//     each update to its peers at once, and asks one peer a second for what it has missed.
//   - Update never waits for the network. With a Storage, nil means that the update is saved.
//     [Store.Wait] waits until peers have it as well.
//   - A deleted value stays deleted, however long a node was away.
//   - A value that cannot be decoded is named in [Status], and stops no other value.
//
// # What to know
//
//   - All nodes must use the same type, with the same type arguments, or they may misread values.
//     To change it, start a Store with another Config.Service and its own Storage.
//   - There is no order between names, and there are no transactions.
//   - Delete wins against the updates of nodes that have not heard of it. So call Ready before the
//     first update.
//   - Ready does not prove that a missing value was never set, because the nodes that have it may be
//     out of reach. So keep defaults in the program, and do not write one because View finds nothing.
//   - If the peers come from gossip, set its MinMembers above the number of new nodes that start
//     together. Otherwise new nodes that see only each other, or a restarted node that is the only
//     seed, can be ready without the data of the others.
//   - Deleted names count toward Config.MaxValues for ever. Put short-lived keys into a crdt.ORMap.
//   - Without a Storage, a node has a new replica name after each start. With one, that happens only
//     if it makes its first update before all peers have answered. Each replica name stays in every
//     counter, set and map that it has changed, and takes the length of the node's name and about
//     12 bytes there. After 1,000 starts of pods with names of 25 bytes, a counter has 37 KB.
//   - There are two ways to limit that growth. Give the nodes fixed names and a Storage. Or use one
//     value for each period, such as "views/2026-12", and delete the old ones. In any case, each
//     node keeps a cursor of up to 40 bytes for each replica name.
//   - Set Config.Restored if the Storage comes from a backup.
//   - Do not call Prune or Compact on a value, because peers bring back what they remove.
//   - Nodes trust each other. The transport must allow messages of 128 KiB.
package replicate
