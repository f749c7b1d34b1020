package tcp_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

// upload is the size of a request that takes 400 ms on the large stream of a streamPair.
const upload = 40_000

// A streamPair has both streams from a to b open. The large one carries 100 kB a second.
type streamPair struct {
	a, b    *simulatedNode
	pause   atomic.Int64 // a time.Duration that delays the next read from the small stream
	stored  atomic.Int64 // handlers of "store" whose context has lasted for a millisecond
	waiting atomic.Int64 // handlers of "wait", which run until their context ends
}

func onTwoStreams(t *testing.T, test func(t *testing.T, p *streamPair)) {
	sim.Run(t, sim.Config{Seed: 1, Trace: 1}, func(w *sim.World) {
		p := &streamPair{}
		paces := []pace{func(int) time.Duration { return time.Duration(p.pause.Swap(0)) }, perSecond(1e5)}
		p.a = joinSimulation(w, "a", tcp.Config{}, func(int) pace { return perSecond(1e9) })
		p.b = joinSimulation(w, "b", tcp.Config{}, func(socket int) pace { return paces[socket%2] })
		p.b.Serve("slow", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			return nil, wait.Sleep(ctx, time.Second)
		})
		p.b.Serve("store", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			if wait.Slept(ctx, time.Millisecond) {
				p.stored.Add(1)
			}
			return nil, nil
		})
		p.b.Serve("wait", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			p.waiting.Add(1)
			defer p.waiting.Add(-1)
			<-ctx.Done()
			return nil, nil
		})
		require.NoError(w.T(), p.call(w.T().Context(), "slow", upload, time.Minute))
		test(w.T(), p)
	})
}

func (p *streamPair) call(ctx context.Context, service string, size int, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := p.a.Call(ctx, "b", service, make([]byte, size))
	return err
}

func TestLateRequestEndsNoOtherCall(t *testing.T) {
	t.Run("large", func(t *testing.T) {
		onTwoStreams(t, func(t *testing.T, p *streamPair) {
			require.ErrorIs(t, p.call(t.Context(), "wait", upload, 50*time.Millisecond), context.DeadlineExceeded)
			require.NoError(t, p.call(t.Context(), "slow", 0, time.Minute))
		})
	})
	t.Run("small", func(t *testing.T) {
		onTwoStreams(t, func(t *testing.T, p *streamPair) {
			p.pause.Store(int64(time.Second))
			require.ErrorIs(t, p.call(t.Context(), "wait", 0, 50*time.Millisecond), context.DeadlineExceeded)
			require.NoError(t, p.call(t.Context(), "slow", upload, time.Minute))
		})
	})
}

func TestNextCallEndsNoRequestThatMustBeDelivered(t *testing.T) {
	onTwoStreams(t, func(t *testing.T, p *streamPair) {
		p.pause.Store(int64(time.Second))
		for range 8 {
			require.ErrorIs(t, p.call(mustDeliver(t.Context()), "store", 0, 100*time.Millisecond), context.DeadlineExceeded)
		}
		time.Sleep(time.Second)
		require.EqualValues(t, 8, p.stored.Load())
	})
}

func TestOvertakenRequestIsDelivered(t *testing.T) {
	onTwoStreams(t, func(t *testing.T, p *streamPair) {
		require.ErrorIs(t, p.call(mustDeliver(t.Context()), "store", upload, 50*time.Millisecond), context.DeadlineExceeded)
		require.NoError(t, p.call(t.Context(), "slow", 0, time.Minute))
		require.EqualValues(t, 1, p.stored.Load())
	})
}

// On the large stream, the cancel waits behind a message for 1.5 s or more.
func TestCancelThatOvertakesItsRequestCounts(t *testing.T) {
	for name, message := range map[string]int{"message in the socket": 150_000, "message in the queue": 1e6} {
		t.Run(name, func(t *testing.T) {
			onTwoStreams(t, func(t *testing.T, p *streamPair) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				failures := burst(ctx, 1, p.a.Transport, "b", "wait", make([]byte, upload))
				time.Sleep(10 * time.Millisecond)
				require.NoError(t, p.a.Send("b", "other", make([]byte, message)))
				time.Sleep(10 * time.Millisecond)
				cancel()
				require.Len(t, failures(), 1)
				time.Sleep(time.Second)
				require.EqualValues(t, 2, peerStats(p.b.Transport, "a").RequestsReceived)
				require.Zero(t, p.waiting.Load())
			})
		})
	}
}
