// Package kv compares examples/kv on Raft with etcd. The column "parley" is kv with -mode cp and
// otherwise its default settings: packages raft and raft/wal, with all keys in memory. The column
// "etcd" is etcd 3.7 with its default settings, which also keeps the history of each key in a
// database file. Three server processes and the clients share one machine, and use no TLS. The servers
// sync their logs, and all reads are linearizable.
//
// The clients are spread over the servers, and each sends one command at a time. They use 10,000 keys
// in turn, with values of 16 bytes. The servers begin empty for Put, and with all keys for Get. A run
// lasts a second and a half.
package kv

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/parley-go/parley/bench/kv/servers"
)

const (
	keys      = 10_000
	valueSize = 16
	size      = 3 // servers
	runTime   = 1500 * time.Millisecond
)

func TestMain(m *testing.M) { servers.Main(m) }

func BenchmarkPut(b *testing.B) { benchmark(b, 0, put) }

func BenchmarkGet(b *testing.B) { benchmark(b, keys, get) }

func put(c servers.Connection, n int) error { return c.Put(key(n), strings.Repeat("v", valueSize)) }

func get(c servers.Connection, n int) error { return c.Get(key(n)) }

func key(n int) string { return fmt.Sprint("key ", n%keys) }

// benchmark measures a command on servers that begin with firstKeys keys.
func benchmark(b *testing.B, firstKeys int, command servers.Command) {
	startParley := func(b *testing.B, dir string, count int) servers.Cluster {
		return servers.StartKV(b, servers.BuildKV(b), dir, count, "-mode", "cp")
	}
	for _, impl := range []struct {
		name  string
		start func(b *testing.B, dir string, count int) servers.Cluster
	}{{"parley", startParley}, {"etcd", servers.StartEtcd}} {
		c := impl.start(b, b.TempDir(), size)
		c.Send(b, firstKeys, put)
		for _, clients := range []int{1, 64} {
			b.Run(fmt.Sprintf("clients=%d/impl=%s", clients, impl.name), func(b *testing.B) {
				c.Run(b, clients, runTime, command).Report(b)
			})
		}
		c.Stop()
	}
}
