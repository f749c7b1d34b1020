// Package mixed lets replicas of a CRDT run in two releases, as they do during a rolling upgrade.
//
// ".ci/run upgrade" builds these tests against the last release, and passes that binary with the flag
// -released-replica. The two processes exchange only encodings. Without the flag, the tests are skipped.
package mixed
