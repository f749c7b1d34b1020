// Package kv runs examples/kv as real processes, in both of its modes: with -mode ap the servers use
// package quorum, with -mode cp they use package raft.
//
// The tests need Linux, prlimit, redis-cli and redis-benchmark (Debian package redis-tools).
//
//   - cluster_test.go starts, kills, pauses and isolates servers. The servers talk to
//     each other through the proxies of proxy_test.go, which can block a connection.
//   - load_test.go writes and reads during faults, and knows which values a read may
//     return.
//   - history_test.go records commands and replies, and uses porcupine to check that
//     they are linearizable. After a failure it writes a diagram of the history.
//   - quorum_test.go and raft_test.go inject faults into the servers of one mode.
//     quorum_nodes_test.go also adds and removes servers.
//   - simulation_test.go runs nodes of package raft in a simulated network. To run more
//     seeds: SIM_SEEDS=1000 go test -run Simulated
//   - quorum_commands_test.go restores the backups of kv, and aborts a change of its nodes.
//   - pipeline_test.go checks with porcupine that pipelined commands keep their order.
//   - restart_test.go restarts servers under load, and allows no command to fail.
//   - upgrade_test.go upgrades servers of the last release, and downgrades them again.
//   - redis_test.go uses real Redis clients, badclients_test.go sends invalid requests
//     and certificates, and demo_test.go runs the demos.
//
// With -race, the race detector also watches the servers.
//
// # Redis's own tests
//
// The files string, incr, expire, keyspace, scan, protocol, quit and multi of Redis 7.0.15 have 266 tests.
// Against three servers with -mode cp, 160 pass, and 98 stop at a command that does not exist. Five exceed
// a limit of kv, one sends a negative number of arguments, and two fail because the test before has
// stopped. To run them in the sources of Redis:
//
//	./runtest --host 127.0.0.1 --port 6379 --singledb --ignore-encoding --ignore-digest --durable \
//		--tags "-slow -needs:debug -needs:repl -external:skip" --single unit/type/string
//
// tests/support/server.tcl must ignore errors of FUNCTION FLUSH and CONFIG SET, and
// tests/support/test.tcl must send DISCARD and UNWATCH before each test.
package kv
