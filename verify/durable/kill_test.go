package durable

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/tcp"
)

// nodeEnv makes the test binary run the node of a directory. The last part is its name.
const nodeEnv = "DURABLE_TEST_NODE"

func TestMain(m *testing.M) {
	if dir := os.Getenv(nodeEnv); dir == "" {
		m.Run()
	} else if err := runNode(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func voters() []string { return []string{"a", "b", "c"} }

// listen returns a transport that finds the addresses of its peers in files of a directory.
func listen(dir, name string) (*tcp.Transport, error) {
	t, err := tcp.Listen(name, "127.0.0.1:0", tcp.Config{Plaintext: true, MaxBackoff: 100 * time.Millisecond, Resolve: func(peer string) (string, error) {
		address, err := os.ReadFile(filepath.Join(dir, peer+".address"))
		return string(address), err
	}})
	if err != nil {
		return nil, err
	}
	return t, os.WriteFile(filepath.Join(dir, name+".address"), fmt.Append(nil, t.Addr()), 0o600)
}

// runNode prints a hash of the present state for each line of its input.
func runNode(dir string) error {
	t, err := listen(filepath.Split(dir))
	if err != nil {
		return err
	}
	r, err := startReplica(dir, raft.Config{
		Transport: t, Voters: voters(), Heartbeat: 30 * time.Millisecond, Election: 200 * time.Millisecond, SnapshotEntries: 50, KeepEntries: 10,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := r.node.Ready(ctx); err != nil {
			return err
		}
		if err := r.node.Barrier(ctx); err != nil {
			return err
		}
		write, err := r.Snapshot()
		if err != nil {
			return err
		}
		hash := sha256.New()
		if err := write(hash); err != nil {
			return err
		}
		fmt.Printf("%x\n", hash.Sum(nil))
	}
	return nil
}

type process struct {
	cmd    *exec.Cmd
	input  io.Writer
	output *bufio.Scanner
}

func startProcess(t *testing.T, dir, name string) *process {
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), nodeEnv+"="+filepath.Join(dir, name)), os.Stderr
	input, err := cmd.StdinPipe()
	require.NoError(t, err)
	output, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	p := &process{cmd, input, bufio.NewScanner(output)}
	t.Cleanup(p.kill)
	return p
}

func (p *process) kill() { _, _ = p.cmd.Process.Kill(), p.cmd.Wait() }

// state waits until the node has caught up, and returns a hash of its state.
func (p *process) state(t *testing.T) string {
	_, err := fmt.Fprintln(p.input)
	require.NoError(t, err)
	require.True(t, p.output.Scan(), "the node has failed")
	return p.output.Text()
}

// A load proposes commands in sessions, and collects their results.
type load struct {
	mu      sync.Mutex
	results []uint64
}

// run proposes commands until stop ends, and finishes the last one.
func (l *load) run(ctx, stop context.Context, client *raft.Client) error {
	session, err := client.NewSession(ctx)
	for i := uint64(0); err == nil && stop.Err() == nil; i++ {
		var result []byte
		if result, err = session.Propose(ctx, fmt.Append(number(i%100), l.count())); err == nil {
			l.mu.Lock()
			l.results = append(l.results, binary.BigEndian.Uint64(result))
			l.mu.Unlock()
		}
	}
	return err
}

func (l *load) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.results)
}

// Single nodes are killed for so long that they need a snapshot, and all nodes are killed at
// once, so that the sessions repeat commands whose results are only in the machines.
func TestKilledNodesApplyEveryCommandOnce(t *testing.T) {
	dir, nodes := t.TempDir(), map[string]*process{}
	start := func(names ...string) {
		for _, name := range names {
			nodes[name] = startProcess(t, dir, name)
		}
		for _, name := range names {
			nodes[name].state(t)
		}
	}
	start(voters()...)
	transport, err := listen(dir, "client")
	require.NoError(t, err)
	defer transport.Close()
	client, err := raft.Connect(transport, voters()...)
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	sessions, running := errgroup.WithContext(ctx)
	running, stop := context.WithCancel(running)
	defer stop()
	var l load
	for range 8 {
		sessions.Go(func() error { return l.run(ctx, running, client) })
	}
	waitForCommands := func(n int) {
		goal := l.count() + n
		require.Eventually(t, func() bool { return l.count() >= goal || running.Err() != nil }, time.Minute, time.Millisecond)
	}
	for _, name := range slices.Repeat(voters(), 2) {
		waitForCommands(30)
		nodes[name].kill()
		waitForCommands(120)
		start(name)
		for _, p := range nodes {
			p.kill()
		}
		start(voters()...)
	}
	stop()
	require.NoError(t, sessions.Wait())

	last, err := client.Propose(ctx, number(0))
	require.NoError(t, err)
	slices.Sort(l.results)
	for i, result := range append(l.results, binary.BigEndian.Uint64(last)) {
		require.EqualValues(t, i+1, result)
	}
	require.Equal(t, nodes["a"].state(t), nodes["b"].state(t))
	require.Equal(t, nodes["a"].state(t), nodes["c"].state(t))
	t.Logf("%d commands", len(l.results))
}
