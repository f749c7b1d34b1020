// Package ring decides which node holds which key.
//
// A [Ring] spreads keys over nodes by consistent hashing. When a node joins or
// leaves, only the keys of that node move:
//
//	r, err := ring.New(ring.Config{},
//		ring.Node{Name: "a", Zone: "eu-1"},
//		ring.Node{Name: "b", Zone: "eu-2"},
//		ring.Node{Name: "c", Zone: "eu-3"})
//	...
//	// The node for this key.
//	owner, ok := r.Owner("user:42")
//	// Two nodes in different zones, or fewer if the ring has fewer.
//	replicas := r.Owners(nil, "user:42", 2)
//	err = r.Add(ring.Node{Name: "d"})
//
// # Choosing a partitioner
//
// Use a [Ring] unless you have a reason not to. All of these implement
// [Partitioner]:
//
//   - [Ring]: nodes join and leave, some are larger than others, and replicas have
//     to be in different zones.
//   - [Maglev]: balances requests over up to a few thousand backends, faster and more
//     evenly than a Ring. It moves a few more keys than necessary.
//   - [Jump]: numbered shards that are only added and removed at the end.
//   - [Rendezvous]: about ten nodes.
//   - [Modulo]: the number of nodes never changes.
//   - [Range]: keys are scanned in order.
//   - [Directory]: individual keys are assigned by hand.
//
// # Moving data and limiting load
//
//   - [Diff] and [DiffOwners] list the keys that have to move after a change.
//   - [Plan] moves them while the store is in use, even with replicas.
//   - [Bounded] limits how many calls a node gets, compared with the average.
//   - [Spread] sends the requests for very popular keys to several nodes. [HotKeys]
//     finds these keys.
//   - [Ring.ShuffleShard] gives each customer its own combination of nodes, so that one
//     customer cannot overload everyone's nodes (shuffle sharding).
//
// # What to know
//
//   - All processes with the same nodes and the same Config agree on the owner of every
//     key. The order in which nodes joined does not matter. Later versions of this module
//     keep the same placement.
//   - Shares are not exactly equal. With the default Config and 100 equal nodes,
//     the busiest node has about 15% more keys than the average.
//   - A Range and a Directory can be saved, with the same encoders as a state of package crdt. For the
//     other partitioners, save the nodes and the Config.
//   - The package does not find out which nodes are alive, and does not copy data.
//   - Clients that choose their own keys can choose them so that all belong to one node,
//     because the hash is public. Bounded and Spread limit the impact.
//
// # How a Ring places keys
//
// A key belongs to the nearest point (virtual node) on the ring in either direction, and
// its further owners follow by distance. Other libraries take the next point clockwise, so
// they place keys differently, even with the same hash function. Here a point owns half of
// the gap on each side, and two half gaps vary less than one whole gap: with 128 points per
// node, the largest of 1,000 nodes has 1.20 to 1.25 times the average instead of 1.35
// times, as if it had twice as many points.
package ring
