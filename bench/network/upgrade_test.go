//go:build linux

package network

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/bench/internal/wan"
)

var oldKV = flag.String("old", "", "absolute `path` of the program kv of an earlier release")

// TestRollingUpgrade replaces the servers of an earlier release one by one, and then goes back. The round
// trip is 250 ms, and each server gets small and large writes all the time. It takes about two minutes:
//
//	old=$(mktemp -d) && git archive 73db2e1 | tar -x -C $old && go -C $old/examples build -o $old/kv ./kv
//	BENCH_NETWORK=1 go -C bench test ./network -v -run RollingUpgrade -old $old/kv
func TestRollingUpgrade(t *testing.T) {
	if *oldKV == "" {
		t.Skip("needs -old")
	}
	for _, mode := range []string{"cp", "ap"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			upgradeAndGoBack(t, mode)
		})
	}
}

func upgradeAndGoBack(t *testing.T, mode string) {
	s := newSite(t, 3, far)
	var processes []*exec.Cmd
	var writers []*writer
	for _, h := range s.Hosts {
		processes = append(processes, startProcess(t, h, kvCommand(*oldKV, mode, s, h)))
		writers = append(writers, startWriter(t, newKVClient(t, h)))
	}
	awaitProgress(t, writers, "the start")
	for _, step := range []struct{ name, program string }{{"upgrade", os.Getenv(kvVariable)}, {"rollback", *oldKV}} {
		for i, h := range s.Hosts {
			require.NoError(t, processes[i].Process.Signal(syscall.SIGTERM))
			require.NoError(t, processes[i].Wait())
			processes[i] = startProcess(t, h, kvCommand(step.program, mode, s, h))
			awaitProgress(t, writers, fmt.Sprintf("the %s of %s", step.name, h.Name))
		}
	}
	for _, w := range writers {
		w.stop()
	}
	s.SetShape(wan.Shape{})
	for _, h := range s.Hosts {
		reader := newKVClient(t, h)
		for _, w := range writers {
			require.NoError(t, w.verify(reader), h.Name)
		}
	}
}

// largeEvery says that one of so many writes of a writer is large.
const largeEvery = 20

// A writer writes new keys on one server, and remembers those that are acknowledged.
type writer struct {
	*load
	client kvClient

	mu           sync.Mutex
	acknowledged map[string]string
}

func startWriter(t *testing.T, c kvClient) *writer {
	w := &writer{client: c, acknowledged: map[string]string{}}
	w.load = startLoad(4, w.write)
	t.Cleanup(w.stop)
	return w
}

func (w *writer) write() error {
	n := lastKey.Add(1)
	size := smallSize
	if n%largeEvery == 0 {
		size = largeSize
	}
	key := fmt.Sprint("key-", n)
	value := key + string(randomBytes(size))
	if err := w.client.Put(key, value); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acknowledged[key] = value
	return nil
}

// verify reads all acknowledged keys of a writer that has stopped.
func (w *writer) verify(reader kvClient) error {
	var reads errgroup.Group
	reads.SetLimit(16)
	for key, value := range w.acknowledged {
		reads.Go(func() error { return verifyKey(reader, key, value) })
	}
	return reads.Wait()
}

// verifyKey repeats a read that fails, but not one that has a wrong answer.
func verifyKey(reader kvClient, key, want string) error {
	var got string
	err := await(func() (err error) {
		got, err = reader.value(key)
		if errors.Is(err, redis.ErrNil) {
			return nil
		}
		return err
	})
	if err == nil && got != want {
		return fmt.Errorf("the acknowledged write of %s is lost: the key has %d other bytes", key, len(got))
	}
	return err
}

// awaitProgress waits until each server has acknowledged 40 more writes.
func awaitProgress(t *testing.T, writers []*writer, event string) {
	var goals []int64
	for _, w := range writers {
		goals = append(goals, w.successes.Load()+40)
	}
	var successes, failures int64
	for i, w := range writers {
		reached := func() bool { return w.successes.Load() >= goals[i] }
		require.Eventually(t, reached, 2*time.Minute, retryInterval, "server %d takes too few writes after %s", i, event)
		successes += w.successes.Load()
		failures += w.failures.Load()
	}
	t.Logf("after %s: %d writes acknowledged, %d failed", event, successes, failures)
}
