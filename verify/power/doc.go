//go:build linux

// Command power cuts the power under Parley's stores, on the file systems of a real kernel. It
// overwrites block devices, so it refuses to run outside the QEMU guest that this command starts:
//
//	.ci/run power
//
// docs/internals/testing.md says what is checked, and how to repeat a failure.
//
// A job has two phases. First it runs a workload in one process after another, while the kernel
// records all writes, flushes and acknowledgements (record.go and process.go). Then it draws some of
// the moments at which the power could have failed. For each, it rebuilds the disk, mounts it and
// opens the store (replay.go).
//
// To test another store, add a workload to internal/workload. Give it a job and a control in jobs.go.
package main
