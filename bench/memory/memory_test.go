// Package memory measures the peak resident memory of Raft servers without state. Three processes share
// one machine, and each has GOMEMLIMIT=200MiB. They use TCP without TLS, logs on disk, and default settings:
//
//   - parley is package server, with a state machine that ignores its commands.
//   - etcd is etcd 3.7. A command is a transaction whose condition is false, so it stores no key.
//   - hashicorp is hashicorp/raft with raft-wal and no log cache. It reads old entries from the disk,
//     while the other two keep them in memory. All its clients use the leader.
//
// All three are one program, and resident memory includes the pages of that program.
package memory

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/parley-go/parley/bench/kv/servers"
)

const (
	serverCount   = 3
	maxClients    = 64
	bytesInFlight = 16 << 20
	totalBytes    = 315 << 20
	maxCommands   = 115_000
)

func TestMain(m *testing.M) {
	settings := os.Getenv(serverVariable)
	if settings == "" {
		servers.Main(m)
		return
	}
	if err := runServer(settings); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// An implementation is a column of the table.
type implementation struct {
	name  string
	start func(b *testing.B, dir string, count int) servers.Cluster
	send  func(c servers.Connection, command string) error
}

// BenchmarkPeak sends 315 MiB of commands, but at most 115,000. It has 64 clients, or 16 for commands of
// 1 MiB. Then the servers are killed and started again. Each value is that of the server that has needed
// most.
//
// The column parley-small has a KeepEntries of 100.
//
// For the peers, this table measures a start: a run ends before the first snapshot of hashicorp, and with
// commands of 256 KiB or more before that of etcd. In a longer run, hashicorp can need far more.
func BenchmarkPeak(b *testing.B) {
	b.Setenv("GOMEMLIMIT", "200MiB")
	impls := []implementation{
		{"parley", starter("parley"), put},
		{"etcd", servers.StartEtcd, putNothing},
		{"hashicorp", starter("hashicorp"), put},
	}
	if !testing.Short() { // a short run reaches neither of its limits
		impls = slices.Insert(impls, 1, implementation{"parley-small", starter("parley-small"), put})
	}
	for _, kib := range []int{1, 16, 256, 1024} {
		for _, impl := range impls {
			b.Run(fmt.Sprintf("command=%dKiB/impl=%s", kib, impl.name), func(b *testing.B) {
				var running, restart float64
				for b.Loop() {
					running, restart = impl.measure(b, kib<<10)
				}
				servers.OmitClientFigures(b)
				b.ReportMetric(running/(1<<20), "running-MiB")
				b.ReportMetric(restart/(1<<20), "restart-MiB")
			})
		}
	}
}

// measure returns the peaks in bytes for commands of a size.
func (impl implementation) measure(b *testing.B, size int) (running, restart float64) {
	dir, command := b.TempDir(), strings.Repeat("v", size)
	clients, count := min(maxClients, bytesInFlight/size), min(maxCommands, totalBytes/size)
	if testing.Short() {
		if size > 1<<10 {
			b.Skip("one size is enough with -short")
		}
		count = clients
	}
	first := impl.start(b, dir, serverCount)
	first.SendFrom(b, clients, count, func(c servers.Connection, _ int) error { return impl.send(c, command) })
	running = first.HighestPeakBytes(b)
	first.Stop()
	second := impl.start(b, dir, serverCount)
	defer second.Stop()
	return running, second.HighestPeakBytes(b)
}

func put(c servers.Connection, command string) error { return c.Put("", command) }

// putNothing repeats a failed command, as the client of the other servers does.
func putNothing(c servers.Connection, command string) (err error) {
	exists := clientv3.Compare(clientv3.Version("absent"), ">", 0)
	for range 10 {
		_, err = c.(servers.EtcdConnection).Txn(context.Background()).If(exists).Then(clientv3.OpPut("absent", command)).Commit()
		if err == nil {
			break
		}
	}
	return err
}
