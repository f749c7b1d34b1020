// Package quorum compares examples/kv in its default mode with etcd: three server processes on
// one machine that sync their writes, and clients that are spread over the servers. Keys have 21
// bytes, and values 100 random letters. All reads are linearizable.
//
// The column parley is kv with -engine pebble. With keys=0, the servers begin empty, and clients use
// 10,000 keys. Otherwise they begin with that number of keys, and clients use all, in random order.
//
// Filling the servers takes minutes. These variables of the environment change that:
//
//	BENCH_QUORUM_KEYS=0,10000000  the numbers of keys; default 0,1000000, and with -short 0
//	BENCH_QUORUM_DIR=/some/dir    keeps the filled servers for later runs
package quorum

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/kv/servers"
)

const minKeys = 10_000

func TestMain(m *testing.M) { servers.Main(m) }

// key and value are the same in testdata/fill.
func key(i int) string { return fmt.Sprintf("user:%016d", i) }

func value() string {
	var random []byte
	for len(random) < 75 {
		random = binary.LittleEndian.AppendUint64(random, rand.Uint64())
	}
	return base64.StdEncoding.EncodeToString(random[:75])
}

func BenchmarkPut(b *testing.B) {
	forEachCluster(b, func(c *cluster) {
		for _, clients := range []int{1, 64} {
			b.Run(fmt.Sprintf("keys=%d/clients=%d/impl=%s", c.keys, clients, c.impl), func(b *testing.B) {
				running := c.running()
				before := running.WrittenBytes(b)
				running.Run(b, clients, func(conn servers.Connection, _ int) error { return conn.Put(c.randomKey(), value()) })
				b.ReportMetric((running.WrittenBytes(b)-before)/float64(b.N), "disk-bytes/op/server")
			})
		}
	})
}

func BenchmarkGet(b *testing.B) {
	forEachCluster(b, func(c *cluster) {
		for _, clients := range []int{1, 64} {
			b.Run(fmt.Sprintf("keys=%d/clients=%d/impl=%s", c.keys, clients, c.impl), func(b *testing.B) {
				c.running().Run(b, clients, func(conn servers.Connection, _ int) error { return conn.Get(c.randomKey()) })
			})
		}
	})
}

// BenchmarkStart measures the time until all three servers take writes, when they start together
// and their files are in the page cache. It measures their memory after random reads and writes.
func BenchmarkStart(b *testing.B) {
	forEachCluster(b, func(c *cluster) {
		if c.keys == 0 {
			return
		}
		b.Run(fmt.Sprintf("keys=%d/impl=%s", c.keys, c.impl), func(b *testing.B) {
			c.stop()
			running := c.running()
			sendAll(b, running, 2*minKeys, func(conn servers.Connection, n int) error {
				if n%4 == 0 {
					return conn.Put(c.randomKey(), value())
				}
				return conn.Get(c.randomKey())
			})
			servers.OmitClientFigures(b)
			b.ReportMetric(c.startTime.Seconds(), "s")
			b.ReportMetric(running.PeakBytes(b)/(1<<20), "MiB/server")
		})
	})
}

// BenchmarkScan lists keys from one client, a thousand with each command. kv also reads each of them.
func BenchmarkScan(b *testing.B) {
	forEachCluster(b, func(c *cluster) {
		if c.keys == 0 || c.impl == "etcd" {
			return
		}
		b.Run(fmt.Sprintf("keys=%d/impl=%s", c.keys, c.impl), func(b *testing.B) {
			conn, cursor, listed := c.running().Connect(b, 0).(redis.Conn), "0", 0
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
		})
	})
}

// BenchmarkReplaceDisk measures how long a server with an empty folder takes to copy all keys.
func BenchmarkReplaceDisk(b *testing.B) {
	forEachCluster(b, func(c *cluster) {
		if c.keys == 0 || c.impl == "etcd" {
			return
		}
		b.Run(fmt.Sprintf("keys=%d/impl=%s", c.keys, c.impl), func(b *testing.B) {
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
	})
}

// A cluster starts when a benchmark needs it, so that -bench can leave it out.
type cluster struct {
	b         *testing.B
	impl      string
	keys      int
	dir       string           // has the folders of the servers; set at the first start
	servers   *servers.Cluster // nil unless it runs
	startTime time.Duration
}

func forEachCluster(b *testing.B, run func(c *cluster)) {
	sizes := "0,1000000"
	if testing.Short() {
		sizes = "0"
	}
	for size := range strings.SplitSeq(cmp.Or(os.Getenv("BENCH_QUORUM_KEYS"), sizes), ",") {
		keys, err := strconv.Atoi(strings.TrimSpace(size))
		require.NoError(b, err, "BENCH_QUORUM_KEYS")
		for _, impl := range []string{"parley", "parley-bolt", "etcd"} {
			c := &cluster{b: b, impl: impl, keys: keys}
			run(c)
			c.stop()
		}
	}
}

func (c *cluster) randomKey() string { return key(rand.IntN(max(c.keys, minKeys))) }

func (c *cluster) stop() {
	if c.servers != nil {
		c.servers.Stop()
		c.servers = nil
	}
}
