// Package partitions checks what is built around Raft and gossip while only some links fail.
//
// Its tests enumerate lasting patterns of broken links, in virtual time: all 64 for three nodes, one-way
// links included, and the 34 two-way patterns for five nodes that differ in more than the names. A seed
// decides which node has which place in a pattern, and which nodes lead. TestServers runs each pattern on
// package server, and TestCaches on gossip with a cache. Requests keep arriving, and these rules must hold:
//
//   - A node that passes its probe serves writes, reads and leases.
//   - No lease has two holders.
//   - A member has no quorum if a node with a quorum has removed it. It may need 10 s to notice that.
//   - A ready cache returns nothing that is older than a successful Invalidate on a ready node, apart from
//     one period of 10 s.
//   - All heals when the links return.
//
// Both tests run a sample by default. With -v, they end with the number of runs that broke each rule:
//
//	go test ./partitions -v -all
//	SIM_SEEDS=20 go test ./partitions -all -run 'Caches/5_nodes'
package partitions
