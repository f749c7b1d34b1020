// Package cache_test runs a cache in three processes.
package cache_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/transport/tcp"
)

func TestMain(m *testing.M) {
	name := os.Getenv("CACHE_NODE")
	if name == "" {
		m.Run()
	} else if err := runNode(name); err != nil {
		log.Fatal(err)
	}
}

// runNode answers the lines "get KEY" and "invalidate KEY". The files of its folder are the source,
// and hold the addresses of the nodes.
func runNode(name string) error {
	t, err := tcp.Listen(name, "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: func(name string) (string, error) {
		address, err := os.ReadFile(name)
		return string(address), err
	}})
	if err != nil {
		return err
	}
	c, err := cache.Start(cache.Config{
		Transport: t, Members: []string{"a", "b", "c"}, TTL: time.Hour, PeerTimeout: 5 * time.Second,
		Load: func(_ context.Context, key string) ([]byte, error) { return os.ReadFile(key) },
	})
	if err != nil {
		return err
	}
	if err := os.WriteFile(name, []byte(t.Addr().String()), 0o600); err != nil {
		return err
	}
	for {
		var command, key string
		if _, err := fmt.Scanln(&command, &key); err != nil {
			return err
		}
		switch command {
		case "get":
			item, err := c.Get(context.Background(), key)
			fmt.Println(string(item.Value), err)
		case "invalidate":
			fmt.Println(c.Invalidate(context.Background(), key) == nil)
		default:
			fmt.Println("ready")
		}
	}
}

type node struct {
	in   io.Writer
	out  *bufio.Scanner
	kill func()
}

func startNode(t *testing.T, dir, name string) node {
	program, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(program)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "CACHE_NODE="+name), os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	n := node{in, bufio.NewScanner(out), sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})}
	t.Cleanup(n.kill)
	require.Equal(t, "ready", n.do("ping", 0))
	return n
}

func (n node) do(command string, key int) string {
	fmt.Fprintln(n.in, command, key)
	n.out.Scan()
	return n.out.Text()
}

func TestNoReadFailsWhenANodeIsKilled(t *testing.T) {
	const keys = 500
	dir := t.TempDir()
	write := func(key int, value string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(key)), []byte(value), 0o600))
	}
	for key := range keys {
		write(key, fmt.Sprint("old-", key))
	}
	a, b, c := startNode(t, dir, "a"), startNode(t, dir, "b"), startNode(t, dir, "c")
	var reads atomic.Int64
	var readers sync.WaitGroup
	for _, n := range []node{a, b} {
		readers.Go(func() {
			for i := range 6 * keys {
				assert.Equal(t, fmt.Sprint("old-", i%keys, " <nil>"), n.do("get", i%keys))
				if reads.Add(1) == 4*keys {
					c.kill()
				}
			}
		})
	}
	readers.Wait()
	require.Equal(t, "false", a.do("invalidate", 0), "c cannot confirm")

	c = startNode(t, dir, "c")
	for key := range 30 {
		write(key, "new")
		require.Eventually(t, func() bool { return a.do("invalidate", key) == "true" }, 30*time.Second, 10*time.Millisecond)
		for _, n := range []node{a, b, c} {
			require.Equal(t, "new <nil>", n.do("get", key))
		}
	}
}
