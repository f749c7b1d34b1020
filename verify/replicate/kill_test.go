// Package replicate_test runs replicated counters in three processes.
package replicate_test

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
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/tcp"
)

type counters = *crdt.ORMap[string, *crdt.GCounter]

func TestMain(m *testing.M) {
	name := os.Getenv("REPLICATE_NODE")
	if name == "" {
		m.Run()
	} else if err := runNode(name); err != nil {
		log.Fatal(err)
	}
}

// runNode answers each line of its input. Files in its folder hold the addresses of the nodes.
func runNode(name string) error {
	t, err := tcp.Listen(name, "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: func(name string) (string, error) {
		address, err := os.ReadFile(name)
		return string(address), err
	}})
	if err != nil {
		return err
	}
	if err := os.WriteFile(name, []byte(t.Addr().String()), 0o600); err != nil {
		return err
	}
	storage, err := wal.Open(name+".wal", wal.Config{SegmentSize: 16 << 10})
	if err != nil {
		return err
	}
	store, err := replicate.Start(crdt.NewORMap[string, *crdt.GCounter], replicate.Config{
		Transport: t, Service: "counts", Peers: []string{"a", "b", "c"}, Storage: storage, HistoryBytes: 8 << 10,
	})
	if err != nil {
		return err
	}
	for {
		var command, key string
		if _, err := fmt.Scanln(&command, &key); err != nil {
			return err
		}
		answer, err := execute(store, command, key)
		if err != nil {
			return err
		}
		fmt.Println(answer)
	}
}

func execute(store *replicate.Store[counters], command, key string) (answer string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	switch command {
	case "add":
		return "ok", store.Update(ctx, "all", func(m counters) {
			m.Update(key, func(n *crdt.GCounter) { n.Add(1) })
		})
	case "wait":
		return "ok", store.Wait(ctx, 2)
	case "ready":
		return "ok", store.Ready(ctx)
	case "count":
		err = store.View(ctx, "all", func(m counters) {
			n, _ := m.Get(key)
			answer = n.String()
		})
	case "encode":
		err = store.View(ctx, "all", func(m counters) { answer = fmt.Sprint(m.MarshalBinary()) })
	}
	return answer, err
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
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "REPLICATE_NODE="+name), os.Stderr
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
	return n
}

func (n node) do(command, key string) string {
	fmt.Fprintln(n.in, command, key)
	n.out.Scan()
	return n.out.Text()
}

// addMany returns the number of acknowledged additions. It may kill the node during one.
func (n node) addMany(t *testing.T, key string, kill bool) (added int) {
	for ; (kill || added < 40) && n.do("add", key) == "ok"; added++ {
		if kill && added == 20 {
			go n.kill()
		}
	}
	assert.Greater(t, added, 20)
	return added
}

func TestKilledNodesLoseNoAcknowledgedUpdate(t *testing.T) {
	dir, names := t.TempDir(), []string{"a", "b", "c"}
	var nodes [3]node
	var want [3]int
	for i, name := range names {
		nodes[i] = startNode(t, dir, name)
	}
	for victims := 1; victims < 8; victims++ { // each subset of the nodes
		var writers sync.WaitGroup
		for i, n := range nodes {
			writers.Go(func() { want[i] += n.addMany(t, names[i], victims>>i&1 == 1) })
		}
		writers.Wait()
		for i, name := range names {
			if victims>>i&1 == 1 {
				nodes[i].kill()
				nodes[i] = startNode(t, dir, name)
				if nodes[i].do("count", name) == fmt.Sprint(want[i]+1) {
					want[i]++ // saved, but not acknowledged
				}
			}
			require.Equal(t, fmt.Sprint(want[i]), nodes[i].do("count", name))
		}
	}
	for _, n := range nodes {
		require.Equal(t, "ok", n.do("wait", "-"))
	}

	nodes[2].kill()
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "c.wal")))
	nodes[2] = startNode(t, dir, "c")
	require.Equal(t, "ok", nodes[2].do("ready", "-"))
	for _, n := range nodes {
		require.Equal(t, nodes[0].do("encode", "-"), n.do("encode", "-"))
		for i, name := range names {
			require.Equal(t, fmt.Sprint(want[i]), n.do("count", name))
		}
	}
}
