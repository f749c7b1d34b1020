package tcp

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// A holdingNode has the service "hold", whose handlers ignore their contexts, and a raw peer.
type holdingNode struct {
	*Transport
	small, large *rawPeer
	queue        *requestQueue
	started      chan context.Context
	release      func() // lets the handlers return
}

func startHoldingNode(t *testing.T, config Config) *holdingNode {
	held, release := context.WithCancel(t.Context())
	n := &holdingNode{Transport: listenPlain(t, "node", config), started: make(chan context.Context, 10_000), release: release}
	n.Serve("hold", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		n.started <- ctx
		<-held.Done()
		return nil, nil
	})
	h := validHello()
	n.small = connectRaw(t, n.Transport, h)
	h.large = true
	n.large = connectRaw(t, n.Transport, h)
	p := (*n.peers.Load())[h.name]
	p.mu.Lock()
	defer p.mu.Unlock()
	n.queue = &p.incoming.requests
	return n
}

// requireNothingLeft ends the connection and the handlers.
func (n *holdingNode) requireNothingLeft(t *testing.T) {
	t.Helper()
	require.NoError(t, n.small.conn.Close())
	require.NoError(t, n.large.conn.Close())
	n.release()
	requireNoMemoryHeld(t, n.Transport)
	require.Empty(t, n.queue.table.contexts())
	require.Zero(t, n.queue.limit.count.Load())
}

// cancelUses cancels a range of uses of slot 0. It waits until the node has acted on these frames,
// and on those before them.
func (p *rawPeer) cancelUses(first, last uint64) {
	p.t.Helper()
	var frames []byte
	for use := first; use <= last; use++ {
		frames = appendFrame(frames, header{kind: kindCancel, id: use << slotBits}, "", nil, true)
	}
	p.write(appendFrame(frames, header{kind: kindPing}, "", nil, true))
	require.Equal(p.t, kindPong, p.next().kind)
}

func TestRequestsWithOneSlotEndSeparately(t *testing.T) {
	n := startHoldingNode(t, smallLimits)
	var contexts []context.Context
	for use := range uint64(3) {
		n.small.request(use, 0, "hold", nil)
		contexts = append(contexts, <-n.started)
	}
	n.small.cancelUses(1, 1)
	require.NoError(t, contexts[0].Err())
	require.Error(t, contexts[1].Err())
	require.NoError(t, contexts[2].Err())

	n.small.write(make([]byte, lengthSize)) // a malformed frame ends the connection
	poll(t, "the other requests end", func() bool { return contexts[0].Err() != nil && contexts[2].Err() != nil })
	n.requireNothingLeft(t)
}

func TestRepeatedNumbersCountAgainstTheLimit(t *testing.T) {
	config := smallLimits
	config.MaxCalls = 4
	n := startHoldingNode(t, config)
	var contexts []context.Context
	for i := range uint64(8) {
		n.small.request(i%2, 0, "hold", nil)
		contexts = append(contexts, <-n.started)
	}
	n.small.request(1, 0, "hold", nil)
	require.Equal(t, statusOverflow, n.small.next().status)
	n.small.cancelUses(0, 1)
	for i, ctx := range contexts {
		require.Error(t, ctx.Err(), "request %d", i)
	}
	n.requireNothingLeft(t)
}

func TestEmptyRequestsWithOneSlotAreLimited(t *testing.T) {
	const requests = 200
	for limit, maxCalls := range map[string]int{"MaxCalls": 8, "MaxMemory": requests} {
		t.Run(limit, func(t *testing.T) {
			config := smallLimits
			config.MaxCalls, config.MaxMessage, config.MaxMemory = maxCalls, 1<<10, 1<<20
			n := startHoldingNode(t, config)
			for use := range uint64(requests) {
				n.small.request(use, 0, "hold", nil)
			}
			for refused := uint64(0); refused < requests-1; {
				f := n.small.next()
				require.Contains(t, string(f.body), limit)
				refused = f.id >> slotBits
			}
			n.queue.mu.Lock()
			held := len(n.queue.table.contexts())
			n.queue.mu.Unlock()
			require.LessOrEqual(t, held, min(2*maxCalls, int(config.MaxMemory/2/requestOverhead)))
			n.requireNothingLeft(t)
		})
	}
}

func TestTableShrinksAfterManyRequestsWithOneSlot(t *testing.T) {
	var table requestTable
	requests := make([]request, 8000)
	for use := range requests {
		requests[use].id = uint64(use) << slotBits
		table.add(&requests[use])
	}
	for use := range len(requests) - 1 {
		table.remove(&requests[use])
	}
	last := &requests[len(requests)-1]
	require.Same(t, last, table.find(last.id))
	require.LessOrEqual(t, table.peak, smallCollisions)
}

func TestOnlyTheLastEarlyCancelsAreKept(t *testing.T) {
	const cancels, forgotten = 10_000, 10_000 - maxEarlyCancels
	n := startHoldingNode(t, smallLimits)
	n.small.cancelUses(1, cancels)
	n.large.cancelUses(cancels+1, 2*cancels) // these cannot be early, and displace none
	for _, use := range []uint64{cancels, forgotten + 1, forgotten} {
		n.large.request(use, 0, "hold", make([]byte, 100_000))
	}
	ctx := <-n.started
	require.NoError(t, ctx.Err())
	n.large.cancelUses(forgotten, forgotten)
	require.Error(t, ctx.Err())
	require.EqualValues(t, 1, n.queue.limit.count.Load(), "the cancelled requests take no room")
	n.requireNothingLeft(t)
	require.Len(t, n.queue.earlyCancels, maxEarlyCancels)
}
