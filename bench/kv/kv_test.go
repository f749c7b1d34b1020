// Package kv compares examples/kv with etcd, as users run them: three server processes
// on one machine, each with a log on disk, and clients that are spread over the servers.
package kv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/parley-go/parley/bench/kv/servers"
)

const (
	keys      = 10_000
	valueSize = 16
)

func TestMain(m *testing.M) { servers.Main(m) }

func BenchmarkPut(b *testing.B) {
	benchmark(b, func(c servers.Connection, n int) error { return c.Put(key(n), strings.Repeat("v", valueSize)) })
}

// Every read is linearizable, which is the default of both servers.
func BenchmarkGet(b *testing.B) {
	benchmark(b, func(c servers.Connection, n int) error { return c.Get(key(n)) })
}

func key(n int) string { return fmt.Sprint("key ", n%keys) }

func benchmark(b *testing.B, command servers.Command) {
	startParley := func(b *testing.B, dir string) servers.Cluster {
		return servers.StartKV(b, servers.BuildKV(b), dir, "-mode", "cp")
	}
	for _, impl := range []struct {
		name  string
		start func(b *testing.B, dir string) servers.Cluster
	}{{"parley", startParley}, {"etcd", servers.StartEtcd}} {
		c := impl.start(b, b.TempDir())
		for _, clients := range []int{1, 64} {
			b.Run(fmt.Sprintf("clients=%d/impl=%s", clients, impl.name), func(b *testing.B) { c.Run(b, clients, command) })
		}
		c.Stop()
	}
}
