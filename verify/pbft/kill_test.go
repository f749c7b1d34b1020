package pbft_test

import (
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
	dir     string
	running map[string]*exec.Cmd
}

// start waits until the nodes are ready. It returns how many snapshots the last one has fetched.
func (p *processes) start(lie string, names ...string) (transfers int) {
	var outputs []io.Reader
	for _, name := range names {
		cmd := exec.Command(os.Args[0], "serve", p.dir, name, lie)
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

func TestHistoryIsLinearizableWithLiarsKillsAndLostDisks(t *testing.T) {
	p := &processes{t, t.TempDir(), map[string]*exec.Cmd{}}
	defer p.kill(members...)
	p.start("", members...)
	transport, err := listen(p.dir, "client")
	require.NoError(t, err)
	defer transport.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(*rounds)*time.Minute)
	defer cancel()
	callers, ctx := errgroup.WithContext(ctx)
	var stop atomic.Bool
	histories, finished, start, group := make([][]porcupine.Operation, 4), make(chan struct{}), time.Now(), group()
	for id := range histories {
		client, err := pbft.Connect(transport, group, keyOf("client"))
		require.NoError(t, err)
		defer client.Close()
		callers.Go(func() error {
			for i := 0; !stop.Load(); i++ {
				input, called := "", time.Since(start)
				if i%3 > 0 {
					input = fmt.Sprint(id, "-", i)
				}
				output, err := operate(ctx, client, group, input)
				if err != nil {
					return err
				}
				histories[id] = append(histories[id], porcupine.Operation{
					ClientId: id, Input: input, Output: string(output), Call: int64(called), Return: int64(time.Since(start)),
				})
				select {
				case finished <- struct{}{}:
				default:
				}
			}
			return nil
		})
	}
	work := func() {
		for range 50 {
			select {
			case <-finished:
			case <-ctx.Done():
				t.Fatal(callers.Wait())
			}
		}
	}
	for round := range *rounds {
		victim := members[round%len(members)]
		p.kill(victim)
		work()
		p.start("a lie", victim)
		work()
		p.kill(victim)
		require.NoError(t, os.RemoveAll(filepath.Join(p.dir, victim)))
		work()
		require.NotZero(t, p.start("", victim))
		p.kill(members...)
		p.start("", members...)
		work()
	}
	stop.Store(true)
	require.NoError(t, callers.Wait())

	history := slices.Concat(histories...)
	t.Logf("%d operations", len(history))
	require.True(t, linearizable(history))
	history[len(history)-1].Output = history[1].Input
	require.False(t, linearizable(history), "the check finds a stale result")

	p.kill(members...)
	report, err := wal.Verify(filepath.Join(p.dir, "d"))
	require.NoError(t, err)
	require.Greater(t, report.First, uint64(1), "the log was shortened")
}
