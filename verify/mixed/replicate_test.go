package mixed

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/tcp"
)

var (
	storeNode    = flag.String("store-node", "", "run the replicate.Store of this `node` for another process")
	storeHasDisk = flag.Bool("store-disk", false, "give that Store a Storage")
)

var storeNodes = []string{"a", "b", "c"}

// Each node is upgraded and later rolled back, while the other two make updates. Some updates are too large
// for a push, and the history is short, so the releases also fetch pieces and whole values from each other.
func TestReplicatedValuesSurviveARollingUpgradeAndRollback(t *testing.T) {
	if *released == "" {
		t.Skip("needs the flag -released-replica")
	}
	for name, hasDisk := range map[string]bool{"with a Storage": true, "without a Storage": false} {
		t.Run(name, func(t *testing.T) {
			dir, nodes := t.TempDir(), map[string]*storeProcess{}
			for _, name := range storeNodes {
				nodes[name] = startStoreProcess(t, *released, dir, name, hasDisk)
			}
			for _, node := range nodes {
				node.mustAsk("wait 0") // an empty node is ready only while all nodes run
			}
			for _, program := range []string{os.Args[0], *released} {
				for _, name := range storeNodes {
					nodes[name].stop()
					added := nodes[name].added
					addOnAll(t, nodes)
					nodes[name] = startStoreProcess(t, program, dir, name, hasDisk)
					nodes[name].added = added
					addOnAll(t, nodes)
					requireAllElements(t, nodes)
				}
			}
		})
	}
}

// addOnAll makes updates on all running nodes at the same time.
func addOnAll(t *testing.T, nodes map[string]*storeProcess) {
	var writers sync.WaitGroup
	for _, node := range nodes {
		if node.isStopped {
			continue
		}
		writers.Go(func() {
			for range 20 {
				if _, err := node.ask(fmt.Sprint("add ", node.added)); err != nil {
					t.Error(err)
					return
				}
				node.added++
			}
		})
	}
	writers.Wait()
}

func requireAllElements(t *testing.T, nodes map[string]*storeProcess) {
	for _, node := range nodes {
		node.mustAsk("wait 0")
	}
	var want []int
	for _, name := range storeNodes {
		want = append(want, nodes[name].added)
	}
	for name, node := range nodes {
		require.Equal(t, fmt.Sprint(want), node.mustAsk("count 0"), "on %s", name)
	}
}

// A storeProcess runs TestStoreProcess or TestSiblingsProcess in either release.
type storeProcess struct {
	t         *testing.T
	command   *exec.Cmd
	requests  io.WriteCloser
	answers   *bufio.Scanner
	added     int // the elements that this node has acknowledged, also in earlier processes
	isStopped bool
}

func startStoreProcess(t *testing.T, program, dir, name string, hasDisk bool) *storeProcess {
	return startProcess(t, program, dir, "-test.run", "^TestStoreProcess$", "-store-node", name, fmt.Sprint("-store-disk=", hasDisk))
}

func startProcess(t *testing.T, program, dir string, args ...string) *storeProcess {
	program, err := filepath.Abs(program)
	require.NoError(t, err)
	p := &storeProcess{t: t}
	p.command = exec.Command(program, args...)
	p.command.Dir, p.command.Stderr = dir, os.Stderr
	p.requests, err = p.command.StdinPipe()
	require.NoError(t, err)
	answers, err := p.command.StdoutPipe()
	require.NoError(t, err)
	p.answers = bufio.NewScanner(answers)
	require.NoError(t, p.command.Start())
	t.Cleanup(p.kill)
	return p
}

func (p *storeProcess) kill() {
	if !p.isStopped {
		p.isStopped = true
		_ = p.command.Process.Kill()
		_ = p.command.Wait()
	}
}

func (p *storeProcess) ask(request string) (string, error) {
	if _, err := fmt.Fprintln(p.requests, request); err != nil {
		return "", err
	}
	p.answers.Scan()
	answer, ok := strings.CutPrefix(p.answers.Text(), "ok ")
	if !ok {
		return "", fmt.Errorf("%q has got the answer %q", request, answer)
	}
	return answer, nil
}

func (p *storeProcess) mustAsk(request string) string {
	answer, err := p.ask(request)
	require.NoError(p.t, err)
	return answer
}

// stop hands the updates over, and requires that Close returns nil.
func (p *storeProcess) stop() {
	p.mustAsk("wait 0")
	require.NoError(p.t, p.requests.Close())
	for p.answers.Scan() {
		p.t.Log(p.answers.Text())
	}
	p.isStopped = true
	require.NoError(p.t, p.command.Wait())
}

// listenWithFiles returns the transport of a node. Files in the working directory hold the addresses of the nodes.
func listenWithFiles(t *testing.T, node string) *tcp.Transport {
	transport, err := tcp.Listen(node, "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: func(name string) (string, error) {
		address, err := os.ReadFile(name)
		return string(address), err
	}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(node, []byte(transport.Addr().String()), 0o600))
	return transport
}

// TestStoreProcess answers each line of its input.
func TestStoreProcess(t *testing.T) {
	if *storeNode == "" {
		t.Skip("runs only as a process of another test")
	}
	transport := listenWithFiles(t, *storeNode)
	defer transport.Close()
	config := replicate.Config{Transport: transport, Service: "sets", Peers: storeNodes, HistoryBytes: 256 << 10}
	if *storeHasDisk {
		log, err := wal.Open(*storeNode+".wal", wal.Config{})
		require.NoError(t, err)
		defer log.Close()
		config.Storage = log
	}
	store, err := replicate.Start(crdt.NewORSet[string], config)
	require.NoError(t, err)
	for {
		var verb string
		var number int
		if _, err := fmt.Scanln(&verb, &number); err != nil {
			require.ErrorIs(t, err, io.EOF)
			break
		}
		if answer, err := askStore(store, verb, number); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok", answer)
		}
	}
	require.NoError(t, store.Close())
}

// askStore handles one request. Each node adds to the set with its own name.
func askStore(store *replicate.Store[*crdt.ORSet[string]], verb string, number int) (answer string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := store.Ready(ctx); err != nil {
		return "", err
	}
	switch verb {
	case "add":
		element := fmt.Sprint(number)
		if number%7 == 0 {
			element += strings.Repeat("x", 100<<10)
		}
		return "", store.Update(ctx, *storeNode, func(s *crdt.ORSet[string]) { s.Add(element) })
	case "wait":
		return "", store.Wait(ctx, len(storeNodes)-1)
	}
	sizes := make([]int, len(storeNodes))
	for i, name := range storeNodes {
		err = errors.Join(err, store.View(ctx, name, func(s *crdt.ORSet[string]) { sizes[i] = s.Len() }))
	}
	return fmt.Sprint(sizes), err
}
