// Package mixed lets two releases work together, as they do during a rolling upgrade: replicas of a CRDT,
// the sender of Raft commands with its leader, and the nodes of the packages server, crdt/replicate and quorum.
//
// ".ci/run upgrade" builds these tests against the last release, and passes that binary with the flag
// -released-replica. The processes exchange only encodings and messages. Without the flag, the tests are skipped.
package mixed
