//go:build linux

package network

import (
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/internal/processor"
	"github.com/parley-go/parley/bench/internal/wan"
)

// proposeTimeout is longer than commandTimeout, so that the callers beyond the widest window can wait for their turn.
const proposeTimeout = 5 * time.Second

var proposers = []struct {
	name    string
	command func(testing.TB, *site, *wan.Host) *exec.Cmd
}{
	{"parley", nodeCommand},
	{"etcd", etcdCommand},
}

// BenchmarkServerPropose has callers on one node, each of which writes a new key with a value of 100 bytes,
// and waits for the answer before it writes the next. Here "parley" is a server.Server that makes one call of
// Server.Propose for each write, with the default settings. Parley has at most 1,024 commands of a node in
// flight. The row with 4,096 callers shows what that ceiling costs.
//
// Both systems get their calls in the same way: from the client of etcd, as the method Put over one connection
// of gRPC. They differ behind that call. Parley applies each command exactly once, and also runs gossip and a
// group for leases. But its state is a map in memory, which it writes to the disk only for a snapshot, while etcd
// keeps revisions in bbolt and records metrics of each call. That favours Parley where the processors are
// the limit. The callers and the forwarding of packets share the processors with the servers. Their time
// counts in the time beside a rate, and brings such a lead closer to 1.
//
// With 1,024 callers at 2 ms, a profile gives the callers and gRPC two thirds of the processor time on the leader,
// and half on a follower. The code of Parley has a tenth and a fifth. The p99 of those rows depends on whether a large
// snapshot falls into the cell, because all three nodes encode theirs at the same time.
//
// A run starts one cluster for each column and round trip. The columns take turns in each row, while the other
// cluster idles. A cell warms up for a second, and until twice as many calls have ended as it has callers.
// Parley opens its sessions in that time. The cell then measures for 3 s. In this table a call fails after 5 s,
// and counts with at least that time for the p99. Failures count from the start of the warm-up.
func BenchmarkServerPropose(b *testing.B) {
	for _, link := range []wan.Shape{near, {RoundTrip: 30 * time.Millisecond, Mbit: 100}, middle} {
		b.Run(linkName(link), func(b *testing.B) { compareProposers(b, link) })
	}
}

// A proposeRow is a number of callers on the leader or on a follower.
type proposeRow struct {
	callers int
	on      string
}

func compareProposers(b *testing.B, link wan.Shape) {
	var clusters []cluster
	for _, p := range proposers {
		clusters = append(clusters, startCluster(b, newSite(b, 3, link), p.command, proposeTimeout))
	}
	for i, c := range clusters {
		require.NoError(b, await(c.ready), proposers[i].name)
	}
	rows := []proposeRow{{64, "leader"}, {64, "follower"}, {1024, "leader"}, {1024, "follower"}}
	if link == middle {
		rows = append(rows, proposeRow{4096, "follower"})
	}
	for _, row := range rows {
		afterLeader := slices.Index([]string{"leader", "follower"}, row.on)
		for i, c := range clusters {
			b.Run(fmt.Sprintf("callers=%d/on=%s/impl=%s", row.callers, row.on, proposers[i].name), func(b *testing.B) {
				var r result
				for b.Loop() {
					r.figures = measureProposals(b, c, afterLeader, row.callers)
				}
				r.report(b)
			})
		}
	}
}

// measureProposals calls the server that comes some places after the leader.
func measureProposals(b *testing.B, c cluster, afterLeader, callers int) figures {
	const warmUp, period = time.Second, 3 * time.Second
	leader, termBefore, err := c.leader()
	require.NoError(b, err)
	var calls history
	l := startLoad(callers, calls.recorded(write(c.store[(leader+afterLeader)%len(c.store)], smallSize)))
	defer l.stop()
	time.Sleep(warmUp)
	for l.successes.Load()+l.failures.Load() < int64(2*callers) {
		time.Sleep(retryInterval)
	}

	before := readCounters(b, c)
	time.Sleep(period)
	after := readCounters(b, c)
	l.stop()

	_, termAfter, err := c.leader()
	require.NoError(b, err)
	rate, latencies := calls.between(before.at, after.at, proposeTimeout)
	require.NotEmpty(b, latencies, "no call has ended")
	commands := rate * after.at.Sub(before.at).Seconds()
	servers, clients := after.servers-before.servers, after.clients-before.clients
	return figures{
		"commands/s":     rate,
		"p50-µs":         float64(latencies[len(latencies)/2].Microseconds()),
		"p99-µs":         float64(latencies[len(latencies)*99/100].Microseconds()),
		"failures":       float64(l.failures.Load()),
		"elections":      float64(termAfter - termBefore),
		"server-µs/op":   float64(servers.Microseconds()) / commands,
		"cpu-µs/op":      float64((servers + clients).Microseconds()) / commands,
		"%-late-packets": 100 * float64(after.latePackets-before.latePackets) / float64(after.packets-before.packets),
	}
}

// counters has what a cluster and this process have used up to a moment.
type counters struct {
	at                   time.Time
	servers, clients     time.Duration // processor time
	packets, latePackets int64
}

func readCounters(b *testing.B, c cluster) counters {
	now := counters{at: time.Now(), clients: processor.Time(b)}
	now.packets, now.latePackets = c.site.Packets()
	for _, cmd := range c.processes {
		process, err := procfs.NewProc(cmd.Process.Pid)
		require.NoError(b, err)
		stat, err := process.Stat()
		require.NoError(b, err)
		now.servers += time.Duration(stat.CPUTime() * float64(time.Second))
	}
	return now
}
