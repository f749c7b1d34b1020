package pbft

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// BenchmarkPropose commits commands on four members in one process, without a network or a disk.
// bench/pbft has the comparison with CometBFT.
func BenchmarkPropose(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			node := startInMemory(b)
			var proposed atomic.Int64
			var calls errgroup.Group
			b.ReportAllocs()
			b.ResetTimer()
			for range callers {
				calls.Go(func() (err error) {
					for err == nil && proposed.Add(1) <= int64(b.N) {
						_, err = node.Propose(b.Context(), []byte("x"))
					}
					return err
				})
			}
			require.NoError(b, calls.Wait())
		})
	}
}

// startInMemory starts a group, and returns a member that is ready.
func startInMemory(b *testing.B) (node *Node) {
	group, network := groupOf(4), mem.NewNetwork()
	for _, name := range []string{"d", "c", "b", "a"} {
		t, err := network.Join(name)
		require.NoError(b, err)
		b.Cleanup(func() { _ = t.Close() })
		member, err := Start(Config{Group: group, Key: keyOf(name), Transport: t, Storage: raft.NewMemoryStorage(), StateMachine: &text{}})
		require.NoError(b, err)
		b.Cleanup(func() { _ = member.Close() })
		node = member
	}
	require.NoError(b, node.Ready(b.Context()))
	return node
}
