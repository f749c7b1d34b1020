package main

import (
	"fmt"
	"os/exec"
)

// slowDiskSection repeats rows of other sections with slower syncs. It has no folder, so it runs only
// if the command line names it.
const slowDiskSection = "slow-disk"

const slowDiskMethod = `This section repeats rows of [kv](kv.md), [raft](raft.md) and [pubsub](pubsub.md) with syncs as slow as those of a rented network disk. It needs Linux and strace, which adds 2 ms to each fsync and fdatasync of all implementations. The time of a bare sync below is without that delay. Syncs still run in parallel, and nothing limits the writes per second. The processor times leave out strace.

Two tables have shorter runs here, which include no snapshot. A run of Put lasts 4 s, and one of ProposeOnDisk has 15,000 commands. In Consume, JetStream does not wait for the disk, and in ConsumeWithSyncDelay neither does Parley.
`

var slowDiskParts = []part{
	{"kv", `^BenchmarkPut$/^clients=64$/^impl=(parley|etcd)$`},
	{"raft", `^BenchmarkProposeOnDisk$/^size=16$/^callers=64$`},
	{"pubsub", `^BenchmarkAppend$/^callers=64$`},
	{"pubsub", `^BenchmarkConsume$/./^handlers=64$|^BenchmarkConsume$/./^handlers=1$/^via=memory$`},
	{"pubsub", `^BenchmarkConsumeWithSyncDelay$/./^handlers=1$`},
}

// delaySyncs starts a program whose syncs return 2 ms late, like those of its children.
//
// Despite --seccomp-bpf, strace stops a new thread at every system call until the thread has made a
// traced one. That would slow down all threads that never sync. So the traced calls include sigaltstack,
// with which each thread of a Go program begins.
var delaySyncs = []string{
	"strace", "--follow-forks", "--seccomp-bpf", "-qq", "--output=/dev/null",
	"--trace=fsync,fdatasync,sigaltstack",
	"--inject=fsync,fdatasync:delay_exit=2ms",
	"--env=BENCH_SLOW_DISK=1", // shortens the runs
}

// measureSlowDisk returns slowDiskSection.
func measureSlowDisk(p plan) (section, error) {
	if p.bench != "." {
		return section{}, fmt.Errorf("the section %s has fixed rows, so leave out -bench", slowDiskSection)
	}
	if _, err := exec.LookPath(delaySyncs[0]); err != nil {
		return section{}, fmt.Errorf("the section %s needs Linux and the program strace: %w", slowDiskSection, err)
	}
	p.wrapper = delaySyncs
	return measureParts(method{section: slowDiskMethod}, slowDiskParts, p)
}
