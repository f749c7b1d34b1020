// This section compares package gossip with hashicorp/memberlist. Both run unchanged, with their default
// timers (for memberlist, those of a LAN), in the virtual time of transport/sim. So the figures do not depend
// on the machine. Each run has another seed. Parley runs on transport/tcp over simulated sockets, so its
// figures include handshakes, pings and the pauses between dials. Neither library encrypts, unless a row says
// so.
//
// The seconds are those until every node lists the right members. A value of 120 means that the nodes
// had not got there when the experiment ended.
package main

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime/pprof"
	"strings"
	"testing"
	"time"
)

// An experiment returns what it has measured, by unit.
type experiment func(t *testing.T, seed uint64, size int, i impl) map[string]float64

// firstSeed differs between processes, because each run of the page is a process of its own.
var firstSeed = uint64(rand.Uint32())

// compare runs an experiment with each size of cluster and each implementation, all with the same
// seed. Each repetition of -count has the next seed.
func compare(b *testing.B, params string, sizes []int, impls []impl, run experiment) {
	first := firstSeed
	if testing.Short() { // only checks that the benchmark works
		sizes = []int{min(sizes[0], 8)}
		first = 0
	}
	for _, size := range sizes {
		for _, i := range impls {
			seed := first
			b.Run(fmt.Sprintf("nodes=%d%s/impl=%s", size, params, i.name), func(b *testing.B) {
				seed++
				var results map[string]float64
				for b.Loop() { // a simulation needs a *testing.T; RunTests repeats for -count
					results = nil
					if !testing.RunTests(matchAll, []testing.InternalTest{{Name: b.Name(), F: func(t *testing.T) {
						if results == nil {
							results = run(t, seed, size, i)
						}
					}}}) {
						b.Fatalf("the simulation with the seed %d has failed", seed)
					}
				}
				for unit, value := range results {
					b.ReportMetric(value, unit)
				}
				b.ReportMetric(0, "ns/op") // hides the cost of the simulation
				b.ReportMetric(0, "allocs/op")
			})
		}
	}
}

// compareTimes compares the seconds of a scenario. A result at the limit means that the
// nodes still listed wrong members then.
func compareTimes(b *testing.B, s scenario, sizes ...int) {
	compare(b, fmt.Sprintf("/limit=%vs", waitLimit.Seconds()), sizes, unencrypted, func(t *testing.T, seed uint64, size int, i impl) map[string]float64 {
		var took time.Duration
		simulate(t, seed, size, i, func(c *cluster) { took = s(c) })
		return map[string]float64{"s": took.Seconds()}
	})
}

func BenchmarkColdStart(b *testing.B)      { compareTimes(b, coldStart, 5, 16, 64) }
func BenchmarkOneCrashes(b *testing.B)     { compareTimes(b, crashOne, 5, 16, 64) }
func BenchmarkHalfCrash(b *testing.B)      { compareTimes(b, crashHalf, 5, 16, 64) }
func BenchmarkPartitionHeals(b *testing.B) { compareTimes(b, partition(90*time.Second), 16, 64) }

// BenchmarkQuiet measures what one node costs with its transport, for a minute in which nothing happens.
// That minute begins six minutes after the cluster has formed. By then Parley has closed the connections
// that only the start needed, and each node of memberlist exchanges its state regularly. Most of Parley's
// bytes are the pings of transport/tcp. The table counts what a node writes to its sockets. It leaves out
// the headers of IP, UDP and TCP and the acknowledgements of TCP, which cost Parley more than memberlist.
// The section network counts those too.
func BenchmarkQuiet(b *testing.B) {
	compare(b, "", []int{16, 64}, unencrypted, quiet)
	compare(b, "/encrypted=true", []int{16}, encrypted, quiet)
}

func quiet(t *testing.T, seed uint64, size int, i impl) map[string]float64 {
	results := map[string]float64{}
	simulate(t, seed, size, i, func(c *cluster) {
		c.waitComplete()
		time.Sleep(6 * time.Minute) // longer than the default of tcp.Config.IdleTimeout
		for _, node := range c.nodes {
			node.reset()
		}
		time.Sleep(time.Minute)
		for _, node := range c.nodes {
			writes, bytes, peers := node.reset()
			results["writes-per-second"] += float64(writes) / 60 / float64(size)
			results["bytes-per-second"] += float64(bytes) / 60 / float64(size)
			results["most-peers-in-a-minute"] = max(results["most-peers-in-a-minute"], float64(peers))
		}
		results["goroutines"] = float64(libraryGoroutines()) / float64(size)
	})
	return results
}

// libraryFrame matches a function of either library in a stack trace. newTransport stands in for the
// listener of memberlist.
var libraryFrame = regexp.MustCompile(`\ngithub.com/(hashicorp/memberlist|parley-go/parley/(gossip|transport/tcp|bench/gossip.newTransport))[./]`)

// libraryGoroutines counts the goroutines of the libraries and their transports.
func libraryGoroutines() (count int) {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2)
	for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
		if libraryFrame.MatchString(stack) {
			count++
		}
	}
	return count
}

// BenchmarkLifeguard is a small version of the experiment of the Lifeguard paper. It counts the reports
// that a healthy node has failed. In three clusters, two nodes are blocked again and again for 2, 8 or
// 32 s, with pauses of 250 ms. The column swim is memberlist without its Lifeguard extensions.
func BenchmarkLifeguard(b *testing.B) {
	compare(b, "", []int{8}, append(unencrypted, swim), func(t *testing.T, seed uint64, size int, i impl) map[string]float64 {
		const blocked, pause = 2, 250 * time.Millisecond
		settings := []anomaly{{blocked, 2 * time.Second, pause}, {blocked, 8 * time.Second, pause}, {blocked, 32 * time.Second, pause}}
		if testing.Short() {
			settings = anomalies(size)[:1] // is simulated sooner
		}
		failures := lifeguard(t, seed, size, i, settings)
		return map[string]float64{"false-failures": float64(failures.all), "false-failures-at-healthy-nodes": float64(failures.atHealthy)}
	})
}
