// Package servers runs three processes of examples/kv or of etcd, and measures them.
package servers

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Count is the number of servers of a cluster.
const Count = 3

// A Connection sends the commands of one client, one after the other.
type Connection interface {
	Put(key, value string) error
	Get(key string) error
}

// A Command sends the nth command of a run.
type Command func(c Connection, n int) error

// A Cluster is a running group of servers.
type Cluster struct {
	processes []*exec.Cmd
	// Connect connects to one of the servers. For kv, the result is also a redis.Conn. For etcd, it is an EtcdConnection.
	Connect func(b *testing.B, server int) Connection
}

// Run lets the clients send commands, and reports the rate, the latency, and the
// processor time that all servers together need for a command.
func (c Cluster) Run(b *testing.B, clients int, command Command) {
	connections := make([]Connection, clients)
	for i := range connections {
		connections[i] = c.Connect(b, i%Count)
		require.NoError(b, connections[i].Put("key 0", "v")) // connects
	}
	latencies := make([][]time.Duration, clients)
	done := make(chan error, clients)
	var sent atomic.Int64
	cpu := c.cpuTime(b)
	b.ResetTimer()
	for i, conn := range connections {
		go func() {
			for {
				n := sent.Add(1)
				if n > int64(b.N) {
					done <- nil
					return
				}
				began := time.Now()
				if err := command(conn, int(n)); err != nil {
					done <- err
					return
				}
				latencies[i] = append(latencies[i], time.Since(began))
			}
		}()
	}
	for range clients {
		require.NoError(b, <-done)
	}
	b.StopTimer()
	cpu = c.cpuTime(b) - cpu
	all := slices.Sorted(slices.Values(slices.Concat(latencies...)))
	OmitClientFigures(b)
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "op/s")
	b.ReportMetric(float64(all[len(all)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), "p99-µs")
	b.ReportMetric(cpu*1e6/float64(b.N), "server-cpu-µs/op")
}

// OmitClientFigures leaves out ns/op and allocs/op, which say little about the servers.
func OmitClientFigures(b *testing.B) {
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(0, "allocs/op")
}

// sum adds up a figure of all servers.
func (c Cluster) sum(b *testing.B, figure func(p procfs.Proc) (float64, error)) (total float64) {
	for _, cmd := range c.processes {
		p, err := procfs.NewProc(cmd.Process.Pid)
		require.NoError(b, err)
		value, err := figure(p)
		require.NoError(b, err)
		total += value
	}
	return total
}

// cpuTime returns the processor time of all servers in seconds.
func (c Cluster) cpuTime(b *testing.B) float64 {
	return c.sum(b, func(p procfs.Proc) (float64, error) {
		stat, err := p.Stat()
		return stat.CPUTime(), err
	})
}

// WrittenBytes returns how much a server has written to the disk, on average.
func (c Cluster) WrittenBytes(b *testing.B) float64 {
	return c.sum(b, func(p procfs.Proc) (float64, error) {
		io, err := p.IO()
		return float64(io.WriteBytes) / Count, err
	})
}

// PeakBytes returns the highest resident memory of a server, on average. That includes mapped files.
func (c Cluster) PeakBytes(b *testing.B) float64 {
	return c.sum(b, func(p procfs.Proc) (float64, error) {
		status, err := p.NewStatus()
		return float64(status.VmHWM) / Count, err
	})
}

// start starts a server. If the benchmark fails, it prints what the server has logged.
func start(b *testing.B, cmd *exec.Cmd) *exec.Cmd {
	log, err := os.Create(filepath.Join(b.TempDir(), "log"))
	require.NoError(b, err)
	cmd.Stdout, cmd.Stderr = log, log
	_, err = cmd.StdinPipe() // the server stops when it is closed, also if this process is killed
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	b.Cleanup(func() {
		_ = cmd.Process.Kill() // fails if the server has been stopped
		if b.Failed() {
			text, _ := os.ReadFile(log.Name())
			b.Logf("%v:\n%s", cmd.Args, text)
		}
		_ = log.Close()
	})
	return cmd
}

// Stop kills the servers.
func (c Cluster) Stop() {
	for _, cmd := range c.processes {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // reports that the process was killed
	}
}

// untilReady repeats a first command until the servers have elected a leader.
func untilReady(b *testing.B, c Connection) Connection {
	require.Eventually(b, func() bool { return c.Put("ready", "yes") == nil }, time.Minute, 5*time.Millisecond)
	return c
}

type redisConnection struct{ redis.Conn }

func (c redisConnection) Put(key, value string) error {
	_, err := c.Do("SET", key, value)
	return err
}

func (c redisConnection) Get(key string) error {
	_, err := c.Do("GET", key)
	return err
}

// An EtcdConnection is a Connection to etcd.
type EtcdConnection struct{ *clientv3.Client }

// Put writes a key.
func (c EtcdConnection) Put(key, value string) error {
	_, err := c.Client.Put(context.Background(), key, value)
	return err
}

// Get reads a key.
func (c EtcdConnection) Get(key string) error {
	_, err := c.Client.Get(context.Background(), key)
	return err
}
