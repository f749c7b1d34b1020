// Package mixed lets two releases work together, as they do during a rolling upgrade: replicas of a CRDT,
// the sender of Raft commands with its leader, the nodes of the packages server, crdt/replicate and quorum,
// the commands and snapshots of raft/table, and the files, the servers and the clients of a pubsub.Log.
//
// ".ci/run upgrade" builds these tests against the last release, and passes that binary with the flag
// -released-replica. The processes exchange only encodings and messages. Without the flag, the tests are skipped.
// A file that uses a newer name needs the build constraint !at_COMMIT, with the commit of that release.
package mixed
