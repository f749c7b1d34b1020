// Package quorum compares examples/kv in its default mode with etcd. The column "parley" is kv with
// its default settings: package quorum on Pebble, with three copies of each key. The column "etcd" is
// etcd 3.7 with its default settings, so it never compacts its history. Three server processes and
// the clients share one machine, and use no TLS. The servers sync their writes, and all reads are
// linearizable. The clients are spread over the servers, and each sends one command at a time, for a
// random key. The servers have all keys before a run. A key has 21 bytes, and a value 100 random letters.
//
// In Put and Get, a run lasts one second with one client, and two seconds with 64 clients. With a
// million keys, the clients first read for ten seconds while the servers fill their caches, and a run
// with 64 clients lasts 15 seconds in Put and 4 seconds in Get.
//
// These variables of the environment change what is measured:
//
//	BENCH_QUORUM_KEYS=10000000  sets the numbers of keys, by default 10000,1000000
//	BENCH_QUORUM_DIR=/some/dir  keeps the filled servers for later runs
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

// BenchmarkPut overwrites keys. The runs of a row follow each other on the same servers, so with a
// million keys Pebble writes and merges tables during them. The rows with runs=all give the costs of
// these runs together, and then the highest resident memory of a server, with its mapped files.
func BenchmarkPut(b *testing.B) {
	forEachCluster(b, func(c *cluster) {
		var results []servers.Result // with 64 clients
		for _, clients := range []int{1, 64} {
			results = nil
			b.Run(fmt.Sprintf("keys=%d/clients=%d/impl=%s", c.keys, clients, c.impl), func(b *testing.B) {
				result := c.withFullCaches().Run(b, clients, c.runTime(clients, 15*time.Second), c.put)
				result.Report(b)
				results = append(results, result)
			})
		}
		if c.isLarge() && results != nil {
			b.Run(fmt.Sprintf("keys=%d/clients=64/runs=all/impl=%s", c.keys, c.impl), func(b *testing.B) {
				servers.ReportCosts(b, results)
				b.ReportMetric(c.running().PeakBytes(b)/(1<<20), "MiB/server")
			})
		}
	})
}

// BenchmarkGet reads keys. With a million keys, the servers have the files that Put has left.
func BenchmarkGet(b *testing.B) {
	forEachCluster(b, func(c *cluster) {
		for _, clients := range []int{1, 64} {
			b.Run(fmt.Sprintf("keys=%d/clients=%d/impl=%s", c.keys, clients, c.impl), func(b *testing.B) {
				c.withFullCaches().Run(b, clients, c.runTime(clients, 4*time.Second), c.get).Report(b)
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
		for _, impl := range []string{parley, etcd} {
			c := &cluster{b: b, impl: impl, keys: fewKeys, size: size}
			b.Run(fmt.Sprintf("nodes=%d/impl=%s", size, impl), func(b *testing.B) {
				cpu := c.running().Run(b, 64, 2*time.Second, c.put).CPUMicroseconds()
				servers.OmitClientFigures(b)
				b.ReportMetric(cpu, "cpu-µs/op")
				b.ReportMetric(cpu/float64(size), "cpu-µs/op/server")
			})
			c.stop()
		}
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
			c.stop()
			c.running()
			total += c.startTime
		}
		servers.OmitClientFigures(b)
		b.ReportMetric(total.Seconds()/float64(b.N), "s")
	})
}
