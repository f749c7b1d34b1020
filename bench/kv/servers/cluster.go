// Package servers runs processes of examples/kv or of its peers, and measures them.
package servers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/parley-go/parley/bench/internal/processor"
)

// A Connection sends the commands of one client, one after the other.
type Connection interface {
	Put(key, value string) error
	// Get returns an error if the key does not exist.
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

// Size returns the number of servers.
func (c Cluster) Size() int { return len(c.processes) }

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

// ProcessorTime returns the processor time that the servers and this process have used so far.
func (c Cluster) ProcessorTime(b *testing.B) time.Duration {
	return processor.Time(b) + time.Duration(c.cpuTime(b)*float64(time.Second))
}

// awaitIdle waits until the servers have finished what a run has left to do, so that they do not disturb
// the run of another cluster. It gives up after ten seconds.
func (c Cluster) awaitIdle(b *testing.B) {
	const period, idleShare = 200 * time.Millisecond, 0.1
	for range 10 * time.Second / period {
		before := c.cpuTime(b)
		time.Sleep(period)
		if c.cpuTime(b)-before <= idleShare*period.Seconds() {
			return
		}
	}
	b.Log("the servers did not become idle")
}

// writtenBytes returns how much a server has written to the disk, on average.
func (c Cluster) writtenBytes(b *testing.B) float64 {
	return c.sum(b, func(p procfs.Proc) (float64, error) {
		io, err := p.IO()
		return float64(io.WriteBytes) / float64(c.Size()), err
	})
}

// PeakBytes returns the highest resident memory of a server, on average. That includes mapped files.
func (c Cluster) PeakBytes(b *testing.B) float64 {
	return c.sum(b, func(p procfs.Proc) (float64, error) {
		status, err := p.NewStatus()
		return float64(status.VmHWM) / float64(c.Size()), err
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
	for server := range c.processes {
		c.Kill(server)
	}
}

// Kill kills one server, unless it has ended.
func (c Cluster) Kill(server int) {
	_ = c.processes[server].Process.Kill()
	_ = c.processes[server].Wait() // reports that the process was killed
}

// readyKey exists in every cluster that has started.
const readyKey = "ready"

// untilReady repeats a first command until the servers have elected a leader.
func untilReady(b *testing.B, c Connection) Connection {
	require.Eventually(b, func() bool { return c.Put(readyKey, "yes") == nil }, time.Minute, 5*time.Millisecond)
	return c
}

type redisConnection struct{ redis.Conn }

func (c redisConnection) Put(key, value string) error {
	_, err := c.Do("SET", key, value)
	return err
}

func (c redisConnection) Get(key string) error {
	_, err := redis.Bytes(c.Do("GET", key))
	return err
}

// Info returns the fields of the command INFO.
func Info(c redis.Conn) (map[string]string, error) {
	text, err := redis.String(c.Do("INFO"))
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	return fields, err
}

// An EtcdConnection is a Connection to etcd.
type EtcdConnection struct {
	*clientv3.Client
	// Timeout limits each command, unless it is 0.
	Timeout time.Duration
}

// Put writes a key.
func (c EtcdConnection) Put(key, value string) error {
	ctx, cancel := c.commandContext()
	defer cancel()
	_, err := c.Client.Put(ctx, key, value)
	return err
}

// Get reads a key.
func (c EtcdConnection) Get(key string) error {
	ctx, cancel := c.commandContext()
	defer cancel()
	reply, err := c.Client.Get(ctx, key)
	if err == nil && len(reply.Kvs) == 0 {
		return fmt.Errorf("the key %q does not exist", key)
	}
	return err
}

func (c EtcdConnection) commandContext() (context.Context, context.CancelFunc) {
	if c.Timeout == 0 {
		return context.Background(), func() {}
	}
	return context.WithTimeout(context.Background(), c.Timeout)
}
