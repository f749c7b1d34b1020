package quorum

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/parley-go/parley/bench/kv/servers"
)

// temporaryDir has the filled folders unless BENCH_QUORUM_DIR is set. All benchmarks share it.
var temporaryDir string

func TestMain(m *testing.M) {
	servers.Main(m)
	if temporaryDir != "" {
		_ = os.RemoveAll(temporaryDir)
	}
}

func sharedDir(b *testing.B) string {
	if dir := os.Getenv("BENCH_QUORUM_DIR"); dir != "" {
		return dir
	}
	if temporaryDir == "" {
		var err error
		temporaryDir, err = os.MkdirTemp("", "bench-quorum")
		require.NoError(b, err)
	}
	return temporaryDir
}

// fillOnce writes the keys of a large cluster into its folders, unless an earlier benchmark has.
func (c *cluster) fillOnce() {
	filled := filepath.Join(c.dir, "filled")
	_, err := os.Stat(filled)
	if err == nil {
		return
	}
	require.NoError(c.b, os.RemoveAll(c.dir))
	switch c.impl {
	case parley:
		c.fillFolders("pebble")
	case parleyBolt:
		c.fillFolders("bolt")
	}
	c.start() // founds the cluster
	if c.impl == etcd {
		c.fillEtcd()
	}
	c.stop()
	require.NoError(c.b, os.WriteFile(filled, nil, 0o600))
}

// fillByClients writes the keys of a small cluster that runs.
func (c *cluster) fillByClients() {
	if c.impl == etcd {
		c.fillEtcd()
		return
	}
	c.servers.Send(c.b, c.keys, func(conn servers.Connection, n int) error { return conn.Put(key(n), value()) })
}

func (c *cluster) fillEtcd() {
	const perTransaction = 100
	c.servers.Send(c.b, (c.keys+perTransaction-1)/perTransaction, func(conn servers.Connection, n int) error {
		var puts []clientv3.Op
		for i := n * perTransaction; i < min((n+1)*perTransaction, c.keys); i++ {
			puts = append(puts, clientv3.OpPut(key(i), value()))
		}
		_, err := conn.(servers.EtcdConnection).Txn(context.Background()).Then(puts...).Commit()
		return err
	})
}

// fillFolders writes the records of one server, and copies them for the other ones.
func (c *cluster) fillFolders(engine string) {
	source, err := filepath.Abs("testdata/fill/main.go")
	require.NoError(c.b, err)
	first := filepath.Join(c.dir, "0")
	fill := exec.Command("go", "run", source, engine, first, fmt.Sprint(c.keys))
	fill.Dir = "../../examples" // has the same versions of the engines as kv
	out, err := fill.CombinedOutput()
	require.NoError(c.b, err, strings.TrimSpace(string(out)))
	for i := 1; i < c.size; i++ {
		require.NoError(c.b, os.CopyFS(filepath.Join(c.dir, fmt.Sprint(i)), os.DirFS(first)))
	}
}
