package quorum

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/bench/kv/servers"
)

// pauseAfterKill kills a server while a client of each other server sends commands, and returns the
// longest pause of these clients.
func (c *cluster) pauseAfterKill() time.Duration {
	const beforeKill, afterKill = 200 * time.Millisecond, 3 * time.Second
	running := c.running()
	victim := c.victim()
	var survivors []servers.Connection
	for server := range c.size {
		if server != victim {
			survivors = append(survivors, c.connectWithTimeout(server))
		}
	}
	end := time.Now().Add(beforeKill + afterKill)
	pauses := make([]time.Duration, len(survivors))
	var clients errgroup.Group
	for i, conn := range survivors {
		clients.Go(func() (err error) {
			pauses[i], err = c.longestPause(conn, end)
			return err
		})
	}
	time.Sleep(beforeKill)
	running.Kill(victim)
	require.NoError(c.b, clients.Wait())
	return slices.Max(pauses)
}

// victim returns the leader of etcd, or any server of kv.
func (c *cluster) victim() int {
	if c.impl != etcd {
		return rand.IntN(c.size)
	}
	for server := range c.size {
		conn := c.servers.Connect(c.b, server).(servers.EtcdConnection)
		status, err := conn.Status(c.b.Context(), conn.Endpoints()[0])
		require.NoError(c.b, err)
		if status.Leader == status.Header.MemberId {
			return server
		}
	}
	c.b.Fatal("etcd has no leader")
	return 0
}

// connectWithTimeout returns a connection that has worked once. Only one to etcd needs a timeout.
func (c *cluster) connectWithTimeout(server int) servers.Connection {
	conn := c.servers.Connect(c.b, server)
	require.NoError(c.b, c.get(conn, 0))
	if toEtcd, ok := conn.(servers.EtcdConnection); ok {
		toEtcd.Timeout = 200 * time.Millisecond
		return toEtcd
	}
	return conn
}

// longestPause sends commands until one succeeds after end, and returns the longest time between two
// that succeeded. It repeats a put or a get that fails.
func (c *cluster) longestPause(conn servers.Connection, end time.Time) (longest time.Duration, err error) {
	last := time.Now()
	for n := 0; last.Before(end); {
		err := c.putOrGet(conn, n)
		pause := time.Since(last)
		switch {
		case err == nil:
			longest = max(longest, pause)
			last = last.Add(pause)
			n++
		case pause > time.Minute:
			return 0, fmt.Errorf("no command has succeeded for a minute: %w", err)
		}
	}
	return longest, nil
}
