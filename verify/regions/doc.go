// Package regions checks the promise of docs/guarantees.md on long and narrow links.
//
// Its tests run each protocol over transport/tcp in virtual time. A cell is one protocol with one
// size of message on one link. TestCorners runs the cells at the limits of the promise, and
// TestDrawnCells draws the round trip, the rate and the size from seeds. It also draws whether the
// links of a node share an uplink, and whether the rate drops during the load. Both run a sample by
// default:
//
//	go test ./regions -all -run Corners/raft-leader
//	SIM_SEEDS=2000 go test ./regions -run Drawn
//	SIM_SEED=365 SIM_SEEDS=1 go test ./regions -v -run Drawn
//
// The tests TestDrawnSlow… leave the promise: the uplink of one node becomes too narrow for its load.
//
// A seed fixes the cell, but not the timers of the protocol or the order of goroutines. The tests in
// failures_test.go check the opposite cases, which longer timeouts or further services would break.
//
// The sockets of transport/sim do not serve here. Their window of 256 KiB carries only 8 Mbit/s at
// 250 ms, which would hide the windows of the protocols.
package regions
