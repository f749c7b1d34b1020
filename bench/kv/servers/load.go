package servers

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/bench/internal/processor"
)

// A Result has the figures of a run.
type Result struct {
	latencies  []time.Duration // sorted
	elapsed    time.Duration
	cpuSeconds float64       // of all servers
	diskBytes  float64       // that a server has written, on average
	clientTime time.Duration // the processor time of the clients
}

// CPUMicroseconds returns the processor time that all servers together need for a command.
func (r Result) CPUMicroseconds() float64 { return r.cpuSeconds * 1e6 / float64(len(r.latencies)) }

// Report reports the rate, the latency, and the processor time with and without the clients.
func (r Result) Report(b *testing.B) {
	n := len(r.latencies)
	OmitClientFigures(b)
	b.ReportMetric(float64(n)/r.elapsed.Seconds(), "op/s")
	b.ReportMetric(float64(r.latencies[n/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(r.latencies[n*99/100].Microseconds()), "p99-µs")
	b.ReportMetric(r.CPUMicroseconds(), "server-µs/op")
	b.ReportMetric(r.CPUMicroseconds()+r.clientTime.Seconds()*1e6/float64(n), "cpu-µs/op")
}

// ReportCosts reports the processor time of the servers and the bytes on disk of a command, over
// several runs.
func ReportCosts(b *testing.B, results []Result) {
	var commands, cpuSeconds, diskBytes float64
	for _, r := range results {
		commands += float64(len(r.latencies))
		cpuSeconds += r.cpuSeconds
		diskBytes += r.diskBytes
	}
	OmitClientFigures(b)
	b.ReportMetric(cpuSeconds*1e6/commands, "server-µs/op")
	b.ReportMetric(diskBytes/commands, "disk-bytes/op/server")
}

// Run lets the clients send commands for a period, and repeats that until -benchtime has passed.
// The costs include what the servers do until they are idle again. With -short, a period lasts a tenth
// of a second, and Run does not wait.
func (c Cluster) Run(b *testing.B, clients int, period time.Duration, command Command) Result {
	return c.RunUntil(b, clients, period, command, func() bool { return true })
}

// RunUntil is like Run, but extends a period by seconds until done returns true, except with -short.
func (c Cluster) RunUntil(b *testing.B, clients int, period time.Duration, command Command, done func() bool) Result {
	if testing.Short() {
		period = 100 * time.Millisecond
	}
	connections := c.connectClients(b, clients)
	var latencies []time.Duration
	cpuBefore, diskBefore := c.cpuTime(b), c.writtenBytes(b)
	clientBefore := processor.Time(b)
	for b.Loop() {
		latencies = append(latencies, send(b, connections, during(period), command)...)
		for !testing.Short() && !done() {
			require.Less(b, b.Elapsed(), 10*time.Minute, "the run does not end")
			latencies = append(latencies, send(b, connections, during(time.Second), command)...)
		}
	}
	clientTime := processor.Time(b) - clientBefore
	if !testing.Short() {
		c.awaitIdle(b)
	}
	cpu, disk := c.cpuTime(b)-cpuBefore, c.writtenBytes(b)-diskBefore
	slices.Sort(latencies)
	return Result{latencies: latencies, elapsed: b.Elapsed(), cpuSeconds: cpu, diskBytes: disk, clientTime: clientTime}
}

// manyClients is the number of clients that prepare the servers for a run.
const manyClients = 64

// Send sends the commands 0 to count-1 from many clients, and measures nothing.
func (c Cluster) Send(b *testing.B, count int, command Command) {
	send(b, c.connectClients(b, manyClients), func(n int) bool { return n < count }, command)
}

// SendFor is like Send, but ends after a period, and then waits until the servers are idle.
func (c Cluster) SendFor(b *testing.B, period time.Duration, command Command) {
	connections := c.connectClients(b, manyClients)
	send(b, connections, during(period), command)
	c.awaitIdle(b)
}

// during returns a condition for send that holds for a period from now, and for the first command.
func during(period time.Duration) func(n int) bool {
	end := time.Now().Add(period)
	return func(n int) bool { return n == 0 || time.Now().Before(end) }
}

// connectClients spreads connections over the servers.
func (c Cluster) connectClients(b *testing.B, clients int) []Connection {
	connections := make([]Connection, clients)
	var first errgroup.Group
	for i := range connections {
		connections[i] = c.Connect(b, i%c.Size())
		first.Go(func() error { return connections[i].Get(readyKey) }) // a client of etcd connects only now
	}
	require.NoError(b, first.Wait())
	return connections
}

// send numbers commands from 0, and sends them over all connections while more returns true. It
// returns their latencies.
func send(b *testing.B, connections []Connection, more func(n int) bool, command Command) []time.Duration {
	latencies := make([][]time.Duration, len(connections))
	var begun atomic.Int64
	var clients errgroup.Group
	for i, conn := range connections {
		clients.Go(func() error {
			for {
				n := int(begun.Add(1) - 1)
				if !more(n) {
					return nil
				}
				began := time.Now()
				if err := command(conn, n); err != nil {
					return err
				}
				latencies[i] = append(latencies[i], time.Since(began))
			}
		})
	}
	require.NoError(b, clients.Wait())
	return slices.Concat(latencies...)
}
