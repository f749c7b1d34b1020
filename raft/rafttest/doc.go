// Package rafttest tests implementations of raft.StateMachine and raft.Storage.
//
// [Machine] tests a state machine without a cluster, and shrinks a failure to a few commands:
//
//	sim.Seeds(t, 15, rafttest.Machine[*Ledger]{New: NewLedger, Command: randomCommand, Check: (*Ledger).Audit}.Run)
//
// [Run] tests a Storage:
//
//	func TestStorage(t *testing.T) {
//		rafttest.Run(t, func(dir string) (raft.Storage, error) {
//			return wal.Open(dir, wal.Config{})
//		})
//	}
//
// The suite calls open with a new, empty directory. To simulate a restart of the node, it
// calls open again with the same directory. Before that, it calls the Close method of the
// Storage, if there is one. A Storage without files can use the name of the directory as
// a key.
//
// The suite does not simulate crashes, full disks or corrupt files. The tests of package
// raft/wal show how to do that.
package rafttest
