package quorum

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/kv/servers"
)

func measuresAll() bool { return os.Getenv("BENCH_QUORUM_ALL") != "" }

func skipUnlessAll(b *testing.B) {
	if !measuresAll() {
		b.Skip("needs BENCH_QUORUM_ALL=1")
	}
}

// BenchmarkMemory measures the highest resident memory of a server after 100,000 reads and 100,000
// writes of random keys. The reads load several times as many blocks as Pebble's cache holds, and the
// writes fill both of its memory tables.
func BenchmarkMemory(b *testing.B) {
	skipUnlessAll(b)
	forEachLargeCluster(b, func(b *testing.B, c *cluster) {
		running := c.running()
		for b.Loop() {
			running.Send(b, 200_000, c.putOrGet)
		}
		servers.OmitClientFigures(b)
		b.ReportMetric(running.PeakBytes(b)/(1<<20), "MiB/server")
	})
}

// BenchmarkScan lists keys from one client, a thousand with each command. kv also looks at each value.
func BenchmarkScan(b *testing.B) {
	skipUnlessAll(b)
	forEachLargeCluster(b, func(b *testing.B, c *cluster) {
		if c.impl == etcd {
			b.Skip("only for kv")
		}
		conn, cursor, listed := c.running().Connect(b, 0).(redis.Conn), "0", 0
		before := c.running().ProcessorTime(b)
		for b.Loop() {
			reply, err := redis.Values(conn.Do("SCAN", cursor, "COUNT", 1000))
			require.NoError(b, err)
			var keys []string
			_, err = redis.Scan(reply, &cursor, &keys)
			require.NoError(b, err)
			listed += len(keys)
		}
		servers.OmitClientFigures(b)
		b.ReportMetric(float64(listed)/b.Elapsed().Seconds(), "keys/s")
		used := c.running().ProcessorTime(b) - before
		b.ReportMetric(used.Seconds()*1e6/float64(listed), "cpu-µs/op")
	})
}

// BenchmarkReplaceDisk measures how long a server with an empty folder takes to copy all keys.
func BenchmarkReplaceDisk(b *testing.B) {
	skipUnlessAll(b)
	forEachLargeCluster(b, func(b *testing.B, c *cluster) {
		if c.impl == etcd {
			b.Skip("only for kv")
		}
		c.running()
		c.stop()
		require.NoError(b, os.RemoveAll(filepath.Join(c.dir, "2")))
		conn, began := c.running().Connect(b, 2).(redis.Conn), time.Now()
		require.Eventually(b, func() bool {
			info, err := redis.String(conn.Do("INFO", "cluster"))
			return err == nil && strings.Contains(info, "state:ready")
		}, time.Hour, 100*time.Millisecond)
		servers.OmitClientFigures(b)
		b.ReportMetric(time.Since(began).Seconds(), "s")
	})
}
