package kv

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

// terminate sends SIGTERM, and requires that the server exits with status 0.
func (s *server) terminate(t *testing.T) {
	t.Helper()
	require.NoError(t, s.cmd.Process.Signal(syscall.SIGTERM))
	select {
	case <-s.exited:
		require.Zero(t, s.cmd.ProcessState.ExitCode(), "server %s", s.name)
	case <-time.After(waitTimeout):
		t.Fatalf("server %s does not exit", s.name)
	}
	s.kill()
}

// dialReady connects to a server if it is ready, like a load balancer with a health check.
func dialReady(s *server) *connection {
	conn, err := dial(s.clientAddress)
	if err != nil {
		return nil
	}
	conn.timeout = waitTimeout
	if info, err := conn.do("INFO", "cluster"); err != nil || infoField(info, "state") != "ready" {
		_ = conn.Close()
		return nil
	}
	return conn
}

// A countingClient counts in a key of its own, and reads each number back. It uses a connection
// for some commands and then the next server. It never repeats a command.
type countingClient struct {
	key   string
	incr  bool // count with INCR instead of SET
	count int
	total *atomic.Int64 // of all clients
}

func (c *countingClient) run(ctx context.Context, servers []*server, first int) error {
	for i := first; ctx.Err() == nil; i++ {
		s := servers[i%len(servers)]
		if conn := dialReady(s); conn != nil {
			if err := c.use(conn); err != nil {
				return fmt.Errorf("server %s: %w", s.name, err)
			}
		}
	}
	return nil
}

func (c *countingClient) use(conn *connection) error {
	defer conn.Close()
	for range 5 {
		c.count++
		want := strconv.Itoa(c.count)
		write := []string{"SET", c.key, want}
		if c.incr {
			write = []string{"INCR", c.key}
		}
		if _, err := conn.do(write...); err != nil {
			return fmt.Errorf("%q: %w", write, err)
		}
		switch got, err := conn.do("GET", c.key); {
		case err != nil:
			return fmt.Errorf("GET: %w", err)
		case got != want:
			return fmt.Errorf("GET returns %s instead of %s", got, want)
		}
		c.total.Add(1)
	}
	return nil
}

func TestRollingRestartsFailNoCommand(t *testing.T) {
	for _, mode := range []string{"cp", "ap"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			c := startCluster(t, func(name string) []string {
				return []string{"-mode", mode, "-data", filepath.Join(dir, name), "-timeout", "5s", "-drain", "10s"}
			})
			ctx, stop := context.WithCancel(t.Context())
			clients, ctx := errgroup.WithContext(ctx)
			var total atomic.Int64
			for i := range 6 {
				client := &countingClient{key: fmt.Sprint("client ", i), incr: mode == "cp", total: &total}
				clients.Go(func() error { return client.run(ctx, c.servers, i) })
			}
			defer func() {
				stop()
				require.NoError(t, clients.Wait())
			}()
			leaders := 0
			for i := 0; i < 20 && ctx.Err() == nil; i++ {
				s := c.servers[i%len(c.servers)]
				if infoField(s.doUntilSuccess(t, "INFO"), "role") == "leader" {
					leaders++
				}
				s.terminate(t)
				s.start(t)
				s.waitReady(t)
				goal := total.Load() + 30
				require.Eventually(t, func() bool { return total.Load() >= goal || ctx.Err() != nil }, waitTimeout, 5*time.Millisecond)
			}
			t.Logf("%d commands; %d of the restarted servers were the leader", 2*total.Load(), leaders)
		})
	}
}
