// Package indexes compares raft/table with PostgreSQL, on a table of users with a unique index on the email
// address, and an index on the tenant and the time of creation. A row has about 200 bytes, and a tenant begins
// with 100 rows. The calls read a row by its address, read the newest 20 rows of a tenant, add 1 to a field
// without an index, and insert a row.
//
// The table has three members, each in a process of its own, with default settings except for MaxBytes.
// PostgreSQL has a primary and two standbys, with default settings except for 512 MiB of shared_buffers, and
// each commit waits until one standby has synced it. So on both sides, a write returns when two of three disks
// have it. Everything runs on one machine, over loopback TCP without TLS. PostgreSQL is called through pgx with
// prepared statements, in one round trip for each call. Its columns name its version, and the size of the pool.
//
// Each side is filled once, and then they take turns with runs of five seconds. Processor time is that of all
// servers and callers. These differences remain:
//
//   - In favour of the table, its callers run inside the members, as those of a library do. They are spread over
//     all three, and a single caller spends a third of the run in each. Each call of PostgreSQL crosses a socket.
//   - In favour of the table, loopback makes the round trip cheap in which a read confirms the leader. An update
//     needs that round trip too, before its write. On a real network, that costs the table more than PostgreSQL.
//   - In favour of the table, it keeps all rows in memory and cannot do otherwise. They also fit into the buffers of
//     PostgreSQL, but it pays for being able to hold more.
//   - In favour of PostgreSQL, its primary answers a read without asking anybody, so a primary that has been
//     replaced returns old rows. The reads of the table are linearizable. Its column Local asks nobody either,
//     but it also reads on followers, which can be behind.
//   - In favour of PostgreSQL, an update is an expression that the server evaluates. The table decodes the row
//     from JSON, calls a Go function, and encodes the result.
//   - In favour of PostgreSQL, the better of two pools counts, and VACUUM ANALYZE runs outside the measured time,
//     after the fill and after each run that writes.
//   - In favour of the slower side, inserted rows stay, so the faster side inserts into a larger table. The inserts
//     are the last rows that are measured.
//   - In favour of either side, a run can fall between two snapshots or two checkpoints, and one that has begun
//     can reach into the next run of the other side.
//
// If the variable BENCH_GO names a toolchain, three more members are built with it, and get a column of their own. The callers
// of PostgreSQL keep the toolchain of the run:
//
//	BENCH_GO=go1.27.3 go -C bench run . -o README.md -count 3 indexes
package indexes

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// BenchmarkSmall begins with 50,000 rows.
func BenchmarkSmall(b *testing.B) { compare(b, 50_000, 1, 64) }

// BenchmarkLarge begins with 500,000 rows.
func BenchmarkLarge(b *testing.B) {
	if testing.Short() {
		b.Skip("it runs the same code as BenchmarkSmall")
	}
	compare(b, 500_000, 64)
}

// A side is a filled database with its callers.
type side interface {
	// run makes the calls of a job, and returns when they have ended.
	run(b *testing.B, j job) outcome
	// processes returns the IDs of the processes of the servers and the callers.
	processes(b *testing.B) []int
	// settle does the upkeep after writes.
	settle(b *testing.B)
}

// A column is one way to use a side.
type column struct {
	name       string
	side       side
	local      bool // it reads without asking another member
	minCallers int  // with fewer, it would repeat another column
}

func (c column) hasRow(j job) bool {
	if c.local {
		return j.Callers == 1 && !j.Call.writes()
	}
	return j.Callers >= c.minCallers
}

// startColumns starts and fills all sides.
func startColumns(b *testing.B, rows int) []column {
	primary := startPostgres(b, rows)
	self, err := os.Executable()
	require.NoError(b, err)
	members := startMembers(b, self, rows)
	columns := []column{
		{name: "parley", side: members},
		{name: primary.name + "-pool16", side: primary.withPool(b, 16)},
		{name: primary.name + "-pool64", side: primary.withPool(b, 64), minCallers: 17},
	}
	if toolchain := os.Getenv("BENCH_GO"); toolchain != "" {
		columns = append(columns, column{name: "parley/with=" + toolchain, side: startMembers(b, buildWith(b, toolchain), rows)})
	}
	return append(columns, column{name: "parley-Local/without=linearizable reads", side: members, local: true})
}

// compare makes all runs of all rows in one pass, because a fill takes longer than a run.
func compare(b *testing.B, rows int, callers ...int) {
	length := 5 * time.Second
	if testing.Short() {
		rows /= 250
		length /= 500
	}
	runs, _ := strconv.Atoi(os.Getenv("BENCH_RUNS")) // it is not set under go test
	columns := startColumns(b, rows)
	for _, call := range []call{byEmail, newest, update, insert} {
		for _, n := range callers {
			for range max(runs, 1) {
				runColumns(b, columns, job{Call: call, Callers: n, Length: length})
			}
		}
	}
}

// runColumns makes one run of a row for each column.
func runColumns(b *testing.B, columns []column, j job) {
	for _, c := range columns {
		if !c.hasRow(j) {
			continue
		}
		j.Local = c.local
		b.Run(fmt.Sprintf("call=%s/callers=%d/impl=%s", j.Call, j.Callers, c.name), func(b *testing.B) { measure(b, c.side, j) })
	}
}

func measure(b *testing.B, s side, j job) {
	var total outcome
	processes := s.processes(b)
	before := processorTimes(processes)
	for b.Loop() {
		total.append(s.run(b, j))
	}
	var used time.Duration
	for id, after := range processorTimes(processes) {
		used += after - before[id]
	}
	if j.Call.writes() {
		s.settle(b)
	}
	slices.Sort(total.Times)
	calls := len(total.Times)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(calls)/total.Elapsed.Seconds(), "op/s")
	b.ReportMetric(float64(total.Times[calls*99/100])/float64(time.Microsecond), "p99-µs")
	if used > 0 {
		b.ReportMetric(float64(used.Microseconds())/float64(calls), "cpu-µs/op")
	}
}

// processorTimes returns the time that each process has used so far. It leaves out those that have
// ended, and all on a system without /proc.
func processorTimes(processes []int) map[int]time.Duration {
	const tick = 10 * time.Millisecond
	const userField, systemField = 11, 12 // after the name of the program
	times := map[int]time.Duration{}
	for _, id := range processes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", id))
		if err != nil {
			continue
		}
		fields := strings.Fields(string(stat[strings.LastIndex(string(stat), ")")+1:]))
		user, _ := strconv.Atoi(fields[userField])
		system, _ := strconv.Atoi(fields[systemField])
		times[id] = time.Duration(user+system) * tick
	}
	return times
}
