package shared_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A pausingTransport can hold up the goroutine that makes the next Send.
type pausingTransport struct {
	transport.Transport
	pause atomic.Int64 // a time.Duration
}

func (p *pausingTransport) Send(to, service string, body []byte) error {
	defer time.Sleep(time.Duration(p.pause.Swap(0)))
	return p.Transport.Send(to, service, body)
}

// keyInShard returns a key with the given prefix and owner, in one of the 64 shards of a Limiter.
func keyInShard(prefix string, shard uint64, members *ring.Ring, owner string) string {
	for i := 0; ; i++ {
		key := fmt.Sprint(prefix, i)
		if name, _ := members.Owner(key); name == owner && ring.Hash(key)%64 == shard {
			return key
		}
	}
}

// A node is at MaxKeys. Its goroutine that returns leases is held up while a key is removed and added again.
func TestRemovedKeyDoesNotEndTheLeaseOfItsSuccessor(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1, Faults: sim.Faults{Delay: sim.Constant(time.Millisecond)}}, func(w *sim.World) {
		t := w.T()
		members, err := ring.New(ring.Config{}, nodes([]string{"a", "b", "c"})...)
		require.NoError(t, err)
		start := func(network transport.Transport, maxKeys int) *shared.Limiter {
			l, err := shared.Start(shared.Config{
				Transport: network, Ring: members, Name: "api", MaxKeys: maxKeys,
				Limit: ratelimit.Per(100, time.Second), Burst: 100, FailClosed: true, StartEmpty: true,
			})
			require.NoError(t, err)
			return l
		}
		network := &pausingTransport{Transport: w.Join("a")}
		node, owner := start(network, 2), start(w.Join("b"), 100)
		defer node.Close()
		defer owner.Close()
		take := func(l *shared.Limiter, key string, n int) bool {
			d, err := l.Take(t.Context(), key, n)
			require.NoError(t, err)
			return d.Allowed
		}
		takeAfter := func(d time.Duration, keys ...string) {
			time.Sleep(d)
			for _, key := range keys {
				require.True(t, take(node, key, 1), key)
			}
		}
		other, key := keyInShard("other", 0, members, "b"), keyInShard("key", 1, members, "b")

		takeAfter(3100*time.Millisecond, other, other, key, key)                   // the node leases tokens in advance
		takeAfter(600*time.Millisecond, other, key)                                // it keeps them until the leases end
		network.pause.Store(int64(3 * time.Second))                                // the return of other delays that of key
		takeAfter(1100*time.Millisecond, keyInShard("neighbour", 1, members, "b")) // this removes key
		time.Sleep(2270 * time.Millisecond)
		require.True(t, take(node, key, 16))
		time.Sleep(40 * time.Millisecond) // the pause ends
		require.False(t, take(owner, key, 100), "116 tokens exceed the burst")
	})
}
