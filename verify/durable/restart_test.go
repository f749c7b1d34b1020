package durable

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

var large = flag.Bool("large", false, "run the test with 1 GiB of state, which needs 5 GiB on the disk")

func startAlone(t *testing.T, dir string) *replica {
	transport, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	t.Cleanup(func() { _ = transport.Close() })
	r, err := startReplica(dir, raft.Config{Transport: transport, Voters: []string{"a"}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.close()) })
	require.NoError(t, r.node.Ready(t.Context()))
	return r
}

// propose proposes commands of 1 KiB.
func (r *replica) propose(t *testing.T, commands uint64) {
	var callers errgroup.Group
	callers.SetLimit(500)
	for i := range commands {
		callers.Go(func() error {
			_, err := r.node.Propose(t.Context(), append(number(i), make([]byte, 1016)...))
			return err
		})
	}
	require.NoError(t, callers.Wait())
}

func TestRestartNeitherRestoresNorApplies(t *testing.T) {
	dir := t.TempDir()
	r := startAlone(t, dir)
	r.propose(t, 10)
	require.NoError(t, r.node.Snapshot(t.Context()))
	r.propose(t, 10)
	require.NoError(t, r.close())

	r = startAlone(t, dir)
	result, err := r.node.Propose(t.Context(), number(0))
	require.NoError(t, err)
	require.Equal(t, number(21), result)
	require.Zero(t, r.restores.Load())
	require.EqualValues(t, 1, r.applies.Load())
}

// bytesRead returns what the process has read with system calls and through its mappings.
func bytesRead(t *testing.T) int64 {
	field := func(file, name string) (n int64) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		_, value, _ := strings.Cut(string(text), name)
		_, err = fmt.Sscan(value, &n)
		require.NoError(t, err)
		return n
	}
	return field("/proc/self/io", "rchar:") + field("/proc/self/status", "RssFile:")<<10
}

// The node restarts shortly before its next snapshot is due, when its log is longest.
func TestRestartReadsLessThanATenthOfALargeState(t *testing.T) {
	if !*large {
		t.Skip("needs -large")
	}
	const stateSize, valueSize, perCommit = 1 << 30, 64 << 10, 512
	const commands = raft.DefaultSnapshotBytes >> 10 * 9 / 10
	dir := t.TempDir()
	r, value := startAlone(t, dir), make([]byte, valueSize)
	for from := uint64(0); from < stateSize/valueSize; from += perCommit { // faster than through the log
		require.NoError(t, r.db.Update(func(tx *bbolt.Tx) (err error) {
			for i := from; i < from+perCommit && err == nil; i++ {
				err = values(tx).Put(number(commands+i), value)
			}
			return err
		}))
	}
	for range 2 {
		require.NoError(t, r.node.Snapshot(t.Context()))
		r.propose(t, commands)
	}
	require.EqualValues(t, 2, r.node.Stats().Snapshots)
	require.NoError(t, r.close())

	before := bytesRead(t)
	r = startAlone(t, dir)
	result, err := r.node.Propose(t.Context(), number(0))
	require.NoError(t, err)
	read := bytesRead(t) - before
	t.Logf("the restart has read %d MiB", read>>20)
	require.Equal(t, number(2*commands+1), result)
	require.Less(t, read, int64(stateSize/10))
}
