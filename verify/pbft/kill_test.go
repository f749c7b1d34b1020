package pbft_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft/wal"
)

var rounds = flag.Int("rounds", 2, "how often to go through all faults")

type processes struct {
	*testing.T
	dir      string
	running  map[string]*exec.Cmd
	programs map[string]string // by member; the default is this program
}

func newProcesses(t *testing.T) *processes {
	p := &processes{t, t.TempDir(), map[string]*exec.Cmd{}, map[string]string{}}
	t.Cleanup(func() { p.kill(members...) })
	return p
}

// start waits until the nodes are ready. It returns how many snapshots the last one has fetched.
func (p *processes) start(lie string, names ...string) (transfers int) {
	var outputs []io.Reader
	for _, name := range names {
		cmd := exec.Command(cmp.Or(p.programs[name], os.Args[0]), "serve", p.dir, name, lie)
		cmd.Stderr = os.Stderr
		_, err := cmd.StdinPipe()
		require.NoError(p, err)
		output, err := cmd.StdoutPipe()
		require.NoError(p, err)
		require.NoError(p, cmd.Start())
		p.running[name], outputs = cmd, append(outputs, output)
	}
	for _, output := range outputs {
		_, err := fmt.Fscanln(output, &transfers)
		require.NoError(p, err)
	}
	return transfers
}

func (p *processes) kill(names ...string) {
	for _, name := range names {
		if cmd := p.running[name]; cmd != nil {
			cmd.Process.Kill()
			defer cmd.Wait()
			delete(p.running, name)
		}
	}
}

// operate swaps the value of the register, or reads it if the input is empty.
func operate(ctx context.Context, client *pbft.Client, group pbft.Group, input string) ([]byte, error) {
	if input == "" {
		return client.Query(ctx, nil)
	}
	receipt, err := client.Propose(ctx, []byte(input))
	if err != nil {
		return nil, err
	}
	return receipt.Result, group.Verify([]byte(input), receipt)
}

func linearizable(history []porcupine.Operation) bool {
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, output any) (bool, any) {
			if input == "" {
				return output == state, state
			}
			return output == state, input
		},
	}, history)
}

// A load has clients that swap and read the register, and records what they see.
type load struct {
	*testing.T
	ctx       context.Context
	callers   *errgroup.Group
	stopped   atomic.Bool
	finished  chan struct{}
	histories [4][]porcupine.Operation
}

// startLoad starts the clients, each of which pauses before every operation.
func startLoad(t *testing.T, dir string, limit, pause time.Duration) *load {
	transport, err := listen(dir, "client")
	require.NoError(t, err)
	t.Cleanup(func() { transport.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	l := &load{T: t, finished: make(chan struct{})}
	l.callers, l.ctx = errgroup.WithContext(ctx)
	start, group := time.Now(), group()
	for id := range l.histories {
		client, err := pbft.Connect(transport, group, keyOf("client"))
		require.NoError(t, err)
		t.Cleanup(func() { client.Close() })
		l.callers.Go(func() error {
			for i := 0; !l.stopped.Load(); i++ {
				time.Sleep(pause)
				input, called := "", time.Since(start)
				if i%3 > 0 {
					input = fmt.Sprint(id, "-", i)
				}
				output, err := operate(l.ctx, client, group, input)
				if err != nil {
					return err
				}
				l.histories[id] = append(l.histories[id], porcupine.Operation{
					ClientId: id, Input: input, Output: string(output), Call: int64(called), Return: int64(time.Since(start)),
				})
				select {
				case l.finished <- struct{}{}:
				default:
				}
			}
			return nil
		})
	}
	return l
}

// work waits for 50 operations.
func (l *load) work() {
	for range 50 {
		select {
		case <-l.finished:
		case <-l.ctx.Done():
			l.Fatal(l.callers.Wait())
		}
	}
}

// check stops the clients, and checks their history.
func (l *load) check() {
	l.stopped.Store(true)
	require.NoError(l, l.callers.Wait())
	history := slices.Concat(l.histories[:]...)
	l.Logf("%d operations", len(history))
	require.True(l, linearizable(history))
	history[len(history)-1].Output = history[1].Input
	require.False(l, linearizable(history), "the check finds a stale result")
}

func TestHistoryIsLinearizableWithLiarsKillsAndLostDisks(t *testing.T) {
	p := newProcesses(t)
	p.start("", members...)
	l := startLoad(t, p.dir, time.Duration(*rounds)*time.Minute, 0)
	for round := range *rounds {
		victim := members[round%len(members)]
		p.kill(victim)
		l.work()
		p.start("a lie", victim)
		l.work()
		p.kill(victim)
		require.NoError(t, os.RemoveAll(filepath.Join(p.dir, victim)))
		l.work()
		require.NotZero(t, p.start("", victim))
		p.kill(members...)
		p.start("", members...)
		l.work()
	}
	l.check()

	p.kill(members...)
	report, err := wal.Verify(filepath.Join(p.dir, "d"))
	require.NoError(t, err)
	require.Greater(t, report.First, uint64(1), "the log was shortened")
}
