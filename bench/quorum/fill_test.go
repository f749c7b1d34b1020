package quorum

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/bench/kv/servers"
)

// running starts the servers with their keys, unless they run.
func (c *cluster) running() servers.Cluster {
	if c.servers != nil {
		return *c.servers
	}
	if c.dir == "" {
		parent := os.Getenv("BENCH_QUORUM_DIR")
		if parent == "" || c.keys == 0 {
			parent = c.b.TempDir()
		}
		c.dir = filepath.Join(parent, fmt.Sprint(c.impl, "-", c.keys))
	}
	dir := c.dir
	start := func() servers.Cluster { return servers.StartEtcd(c.b, dir) }
	engine := map[string]string{"parley": "pebble", "parley-bolt": "bolt"}[c.impl]
	if engine != "" {
		program := servers.BuildKV(c.b)
		start = func() servers.Cluster { return servers.StartKV(c.b, program, dir, "-engine", engine) }
	}
	filled := filepath.Join(dir, "filled")
	if _, err := os.Stat(filled); err != nil && c.keys > 0 {
		require.NoError(c.b, os.RemoveAll(dir))
		if engine != "" {
			fillFolders(c.b, engine, dir, c.keys)
		}
		first := start() // founds the cluster
		if engine == "" {
			fillEtcd(c.b, first, c.keys)
		}
		first.Stop()
		require.NoError(c.b, os.WriteFile(filled, nil, 0o600))
	}
	began := time.Now()
	running := start()
	c.servers, c.startTime = &running, time.Since(began)
	if c.keys == 0 {
		sendAll(c.b, running, minKeys, func(conn servers.Connection, n int) error { return conn.Put(key(n), value()) })
	}
	return running
}

// sendAll sends a command with 0 to n-1, from 64 clients.
func sendAll(b *testing.B, c servers.Cluster, n int, command servers.Command) {
	const clients = 64
	var group errgroup.Group
	for client := range clients {
		conn := c.Connect(b, client%servers.Count)
		group.Go(func() (err error) {
			for i := client; i < n && err == nil; i += clients {
				err = command(conn, i)
			}
			return err
		})
	}
	require.NoError(b, group.Wait())
}

func fillEtcd(b *testing.B, c servers.Cluster, keys int) {
	const perTransaction = 100
	sendAll(b, c, (keys+perTransaction-1)/perTransaction, func(conn servers.Connection, n int) error {
		var puts []clientv3.Op
		for i := n * perTransaction; i < min((n+1)*perTransaction, keys); i++ {
			puts = append(puts, clientv3.OpPut(key(i), value()))
		}
		_, err := conn.(servers.EtcdConnection).Txn(context.Background()).Then(puts...).Commit()
		return err
	})
}

// fillFolders writes the records of one server, and copies them for the other ones.
func fillFolders(b *testing.B, engine, dir string, keys int) {
	source, err := filepath.Abs("testdata/fill/main.go")
	require.NoError(b, err)
	first := filepath.Join(dir, "0")
	fill := exec.Command("go", "run", source, engine, first, fmt.Sprint(keys))
	fill.Dir = "../../examples" // has the same versions of the engines as kv
	out, err := fill.CombinedOutput()
	require.NoError(b, err, strings.TrimSpace(string(out)))
	for i := 1; i < servers.Count; i++ {
		require.NoError(b, os.CopyFS(filepath.Join(dir, fmt.Sprint(i)), os.DirFS(first)))
	}
}
