package quorum_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
)

// A scriptedVotes is a Transport that lets a test delay or drop each request for a vote.
type scriptedVotes struct {
	transport.Transport
	deliver func(from, to string) bool
}

func (s scriptedVotes) Unwrap() transport.Transport { return s.Transport }

func (s scriptedVotes) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	const requestVote = 11
	if request[1] == requestVote && !s.deliver(s.Local(), to) {
		return nil, context.DeadlineExceeded
	}
	return s.Transport.Call(ctx, to, service, request)
}

// The clients d and e propose different epochs. a accepts that of d, and loses its disk before
// the proposal reaches b. Then a and c choose that of e.
func TestAVoteThatIsLostWithADiskDoesNotCount(t *testing.T) {
	simulate(t, quorum.Config{Timeout: time.Minute}, func(t *testing.T, c *world) {
		var requestsToB atomic.Int64
		late := make(chan struct{})
		c.wrap = func(tr transport.Transport) transport.Transport {
			return scriptedVotes{tr, func(from, to string) bool {
				if from == "d" && to == "b" && requestsToB.Add(1) == 2 {
					<-late
				}
				return from != "d" || to != "c"
			}}
		}
		c.join("d", "e")
		d, e, first, second := c.nodes["d"], c.nodes["e"], make(chan error, 1), make(chan error, 1)
		ctx := c.within(10 * time.Minute)
		go func() { first <- d.Reconfigure(ctx, epoch(1, "a", "b", "c", "d")) }()
		c.wait(time.Second)
		c.startWith(nil, "a")
		c.ready("a")
		c.wait(time.Second)
		c.Partition([]string{"b", "d"}, []string{"a", "c", "e"})
		go func() { second <- e.Reconfigure(ctx, epoch(1, "a", "b", "c", "e")) }()
		c.wait(time.Second)
		close(late)
		c.wait(time.Second)
		require.EqualValues(t, 1, e.Status().Epoch.Number)
		require.Zero(t, d.Status().Epoch.Number, "two epochs have the same number")
		c.Heal()
		require.NoError(t, <-second)
		require.ErrorIs(t, <-first, quorum.ErrEpoch)
	})
}
