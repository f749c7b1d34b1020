// Package kv compares examples/kv on Raft with etcd. The column "parley" is kv with -mode cp and
// otherwise its default settings: packages raft and raft/wal, with all keys in memory. The column
// "etcd" is etcd 3.7 with its default settings, which also keeps the history of each key in a
// database file. Three server processes and the clients share one machine, and use no TLS. The servers
// sync their logs, and all reads are linearizable.
//
// Three more columns show the limit of the machine. The first two need redis-server to be installed:
//
//   - redis is redis-server with appendfsync always, as a primary that has all clients, and two
//     replicas. It acknowledges a write before a replica has it, and its primary answers reads alone.
//   - redis-wait also sends WAIT 1 with each write. No replica takes over if the primary fails.
//   - answer is a server in Go that reads each command, and answers with a constant.
//
// The clients are spread over the servers, and each sends one command at a time. They use 10,000 keys
// in turn, with values of 16 bytes. The servers begin empty for Put, and with all keys for Get. A run
// lasts a second and a half, unless its table says otherwise. Its processor time includes what the
// servers do until they are idle.
package kv

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/kv/servers"
)

const (
	keys      = 10_000
	valueSize = 16
	size      = 3 // servers
	runTime   = 1500 * time.Millisecond

	manyClients = 64
	longRunTime = 25 * time.Second

	slowDiskRunTime = 4 * time.Second // a run past a snapshot would take a minute there
)

func TestMain(m *testing.M) { servers.Main(m) }

// BenchmarkPut lets 64 clients write to Parley and to etcd for 25 s, so that a run includes snapshots.
// The run of kv goes on if it has taken none by then. The short runs of one client include no snapshot.
func BenchmarkPut(b *testing.B) {
	benchmark(b, 0, put, []implementation{
		{name: "parley", start: startParley, runMany: runPastSnapshot},
		{name: "etcd", start: servers.StartEtcd, runMany: runLong},
		{name: "redis-wait/without=failover", start: servers.StartRedisWithWait, needs: servers.RedisProgram},
		{name: "redis/without=a confirmed copy", start: servers.StartRedis, needs: servers.RedisProgram},
		{name: "answer/without=storage", start: servers.StartAnswering},
	})
}

func BenchmarkGet(b *testing.B) {
	benchmark(b, keys, get, []implementation{
		{name: "parley", start: startParley},
		{name: "etcd", start: servers.StartEtcd},
		{name: "redis/without=a quorum", start: servers.StartRedis, needs: servers.RedisProgram},
		{name: "answer/without=storage", start: servers.StartAnswering},
	})
}

func put(c servers.Connection, n int) error { return c.Put(key(n), strings.Repeat("v", valueSize)) }

func get(c servers.Connection, n int) error { return c.Get(key(n)) }

func key(n int) string { return fmt.Sprint("key ", n%keys) }

// An implementation is a column of a table.
type implementation struct {
	name  string
	start func(b *testing.B, dir string, count int) servers.Cluster
	needs string // a program that must be installed, or nothing
	// runMany, if set, replaces the short run of many clients.
	runMany func(*testing.B, servers.Cluster, servers.Command) servers.Result
}

// run measures one cell.
func (impl implementation) run(b *testing.B, c servers.Cluster, clients int, command servers.Command) servers.Result {
	switch {
	case os.Getenv("BENCH_SLOW_DISK") != "":
		return c.Run(b, clients, slowDiskRunTime, command)
	case clients == manyClients && impl.runMany != nil:
		return impl.runMany(b, c, command)
	}
	return c.Run(b, clients, runTime, command)
}

func skipUnlessInstalled(b *testing.B, program string) {
	if _, err := exec.LookPath(program); program != "" && err != nil {
		b.Skip(err)
	}
}

func startParley(b *testing.B, dir string, count int) servers.Cluster {
	return servers.StartKV(b, servers.BuildKV(b), dir, count, "-mode", "cp")
}

// benchmark measures a command on servers that begin with firstKeys keys.
func benchmark(b *testing.B, firstKeys int, command servers.Command, impls []implementation) {
	for _, impl := range impls {
		var c servers.Cluster // starts in the first case that -bench selects
		for _, clients := range []int{1, manyClients} {
			b.Run(fmt.Sprintf("clients=%d/impl=%s", clients, impl.name), func(run *testing.B) {
				skipUnlessInstalled(run, impl.needs)
				if c.Size() == 0 {
					c = impl.start(b, b.TempDir(), size)
					c.Send(run, firstKeys, put)
				}
				impl.run(run, c, clients, command).Report(run)
			})
		}
		c.Stop()
	}
}

func runLong(b *testing.B, c servers.Cluster, command servers.Command) servers.Result {
	return c.Run(b, manyClients, longRunTime, command)
}

// runPastSnapshot is like runLong, but goes on until kv has taken a snapshot.
func runPastSnapshot(b *testing.B, c servers.Cluster, command servers.Command) servers.Result {
	conn := c.Connect(b, 0).(redis.Conn)
	snapshots := func() int {
		info, err := servers.Info(conn)
		require.NoError(b, err)
		count, err := strconv.Atoi(info["snapshots_taken"])
		require.NoError(b, err)
		return count
	}
	before := snapshots()
	result := c.RunUntil(b, manyClients, longRunTime, command, func() bool { return snapshots() > before })
	b.ReportMetric(float64(snapshots()-before), "snapshots")
	return result
}
