// Package quorum compares examples/kv in its default mode with etcd. The column "parley" is kv with
// its default settings: package quorum on Pebble, with three copies of each key. The column "etcd" is
// etcd 3.7 with its default settings, so it never compacts its history. Three server processes and
// the clients share one machine, and use no TLS. The servers sync their writes, and all reads are
// linearizable. The clients are spread over the servers, and each sends one command at a time, for a
// random key. The servers have all keys before a run. A key has 21 bytes, and a value 100 random letters.
//
// In Put and Get, a run lasts one second with one client, and two seconds with 64 clients. With a
// million keys, the clients first read for ten seconds while the servers fill their caches, and a run
// with 64 clients lasts 10 seconds in Put and 4 seconds in Get. The servers of the other column are
// idle during a run. The processor time includes what servers do after a run until they are idle.
//
// These variables of the environment change what is measured:
//
//	BENCH_QUORUM_KEYS=10000000  sets the numbers of keys, by default 10000,1000000
//	BENCH_QUORUM_DIR=/some/dir  keeps the filled servers for later runs, which can overstate the bytes written
//	BENCH_QUORUM_ALL=1          adds kv with -engine bolt, and the tables Memory, Scan and ReplaceDisk
package quorum

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/parley-go/parley/bench/kv/servers"
)

// key and value are the same in testdata/fill.
func key(i int) string { return fmt.Sprintf("user:%016d", i) }

func value() string {
	var random []byte
	for len(random) < 75 {
		random = binary.LittleEndian.AppendUint64(random, rand.Uint64())
	}
	return base64.StdEncoding.EncodeToString(random[:75])
}

// BenchmarkPut overwrites keys. All runs of a column use the same servers, so with a million keys
// Pebble writes and merges tables during some of them. Therefore the rows with runs=all give the costs
// of the runs together. The memory is the highest resident one of a server, with its mapped files.
func BenchmarkPut(b *testing.B) {
	forEachSize(b, func(clusters []*cluster) {
		keys := clusters[0].keys
		results := map[*cluster][]servers.Result{} // with 64 clients
		for _, clients := range []int{1, 64} {
			clear(results)
			alternate(clusters, fmt.Sprintf("keys=%d/clients=%d", keys, clients), func(b *testing.B, c *cluster) {
				result := c.withFullCaches().Run(b, clients, c.runTime(clients, 10*time.Second), c.put)
				result.Report(b)
				results[c] = append(results[c], result)
			})
		}
		for _, c := range clusters {
			if c.isLarge() && results[c] != nil {
				b.Run(fmt.Sprintf("keys=%d/clients=64/runs=all/impl=%s", keys, c.impl), func(b *testing.B) {
					servers.ReportCosts(b, results[c])
					b.ReportMetric(c.running().PeakBytes(b)/(1<<20), "MiB/server")
				})
			}
		}
	})
}

// BenchmarkGet reads keys. With a million keys, the servers have the files that Put has left.
// The files of each column are first read once, so that they are in the page cache.
func BenchmarkGet(b *testing.B) {
	forEachSize(b, func(clusters []*cluster) {
		for _, clients := range []int{1, 64} {
			row := fmt.Sprintf("keys=%d/clients=%d", clusters[0].keys, clients)
			alternate(clusters, row, func(b *testing.B, c *cluster) {
				c.withCachedFiles().Run(b, clients, c.runTime(clients, 4*time.Second), c.get).Report(b)
			})
		}
	})
}

// runTime returns how long a run of Put or Get lasts. long is for many keys and many clients.
func (c *cluster) runTime(clients int, long time.Duration) time.Duration {
	switch {
	case clients == 1:
		return time.Second
	case c.isLarge():
		return long
	}
	return 2 * time.Second
}

// BenchmarkNodes measures the processor time of a put with 3 and with 6 servers, in runs of two
// seconds with 10,000 keys and 64 clients. It gives the sum of all servers, and the mean of one server.
// All servers share the processors of one machine, so the table does not show the rate of six machines.
func BenchmarkNodes(b *testing.B) {
	for _, size := range []int{3, 6} {
		withClusters(cluster{b: b, keys: fewKeys, size: size}, []string{parley, etcd}, func(clusters []*cluster) {
			alternate(clusters, fmt.Sprint("nodes=", size), func(b *testing.B, c *cluster) {
				cpu := c.running().Run(b, 64, 2*time.Second, c.put).CPUMicroseconds()
				servers.OmitClientFigures(b)
				b.ReportMetric(cpu, "cpu-µs/op")
				b.ReportMetric(cpu/float64(size), "cpu-µs/op/server")
			})
		})
	}
}

// BenchmarkKill measures the longest time for which a client of a surviving server completes no
// command, in the three seconds after one of three servers is killed. For etcd, that server is the
// leader. Each survivor has one client, which writes and reads 1,000 keys. A client of etcd repeats a
// command after 200 ms, because etcd would let it wait for the lost leader. The kernel closes the
// connections of a killed process at once, so the table does not show the pause after a loss of power.
func BenchmarkKill(b *testing.B) {
	for _, impl := range []string{parley, etcd} {
		b.Run("nodes=3/impl="+impl, func(b *testing.B) {
			var longest time.Duration
			for b.Loop() {
				c := &cluster{b: b, impl: impl, keys: 1000, size: 3}
				longest = max(longest, c.pauseAfterKill())
				c.stop()
			}
			servers.OmitClientFigures(b)
			b.ReportMetric(longest.Seconds()*1000, "longest-pause-ms")
		})
	}
}

// BenchmarkStart measures the time until all three servers take writes, when they were killed, start
// together, and have their files in the page cache.
func BenchmarkStart(b *testing.B) {
	forEachLargeCluster(b, func(b *testing.B, c *cluster) {
		var total time.Duration
		for b.Loop() {
			c.running()
			total += c.startTime
			c.stop() // or they would fill their caches during the start of the other column
		}
		servers.OmitClientFigures(b)
		b.ReportMetric(total.Seconds()/float64(b.N), "s")
	})
}
