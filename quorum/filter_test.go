package quorum_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A fate is what becomes of a call.
type fate int

const (
	delivered   fate = iota
	requestLost      // the call fails at once
	replyLost        // the call fails after the peer has handled it
	unanswered       // the call waits until its context ends
)

// A filteredCall is a call from one node to another.
type filteredCall struct {
	from, to string
	kind     byte
	request  []byte
}

// bringsRecordsTo reports whether the call can give a node a record.
func (c filteredCall) bringsRecordsTo(name string) bool {
	stores := c.kind == putRecord || c.kind == repairRecord || c.kind == keyBatch
	return c.to == name && stores || c.from == name && c.kind == fetchRecords
}

// A filter decides the fate of all calls of a world. It is safe for concurrent use.
type filter struct {
	mu      sync.Mutex
	decide  func(filteredCall) fate // guarded by mu
	forDots map[string]int          // by callee: the calls in progress that prepare or release; guarded by mu
}

func deliverAll(filteredCall) fate { return delivered }

func (f *filter) set(decide func(filteredCall) fate) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.decide = decide
}

// loseCalls makes the calls fail for which isLost returns true.
func (f *filter) loseCalls(isLost func(call filteredCall) bool) {
	f.set(func(call filteredCall) fate {
		if isLost(call) {
			return requestLost
		}
		return delivered
	})
}

func (f *filter) fateOf(c filteredCall) fate {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.decide(c)
}

// callsForDots returns how many calls to a node are in progress that prepare or release a dot.
func (f *filter) callsForDots(to string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.forDots[to]
}

func (f *filter) count(to string, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forDots[to] += n
}

type filteredTransport struct {
	transport.Transport
	filter *filter
}

func (t filteredTransport) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	c := filteredCall{from: t.Local(), to: to, kind: request[1], request: request}
	if c.kind == prepareSibling || c.kind == releaseSibling {
		t.filter.count(to, 1)
		defer t.filter.count(to, -1)
	}
	switch t.filter.fateOf(c) {
	case requestLost:
		return nil, errCut
	case replyLost:
		_, _ = t.Transport.Call(ctx, to, service, request)
		return nil, errCut
	case unanswered:
		<-ctx.Done()
		return nil, ctx.Err()
	default:
		return t.Transport.Call(ctx, to, service, request)
	}
}

// filterCalls puts a filter in front of the nodes that start from now on.
func (c *world) filterCalls() *filter {
	f := &filter{decide: deliverAll, forDots: map[string]int{}}
	c.wrap = func(tr transport.Transport) transport.Transport { return filteredTransport{tr, f} }
	return f
}

// simulateClient runs a test with the Siblings a, b and c, and a node "client" that owns no key.
func simulateClient(t *testing.T, config quorum.Config, faults sim.Faults, test func(t *testing.T, c *world, f *filter)) {
	t.Helper()
	sim.Run(t, sim.Config{Seed: 1, Faults: faults}, func(w *sim.World) {
		c := newWorld(w, siblings(config), abc...)
		f := c.filterCalls()
		c.join("a", "b", "c", "client")
		c.wait(3 * time.Second)
		test(w.T(), c, f)
	})
}

var (
	nearLinks = sim.Faults{Delay: sim.Constant(time.Millisecond)}
	// On farLinks, the first owner is too slow, so each write asks several.
	farLinks = sim.Faults{Delay: sim.Uniform(20*time.Millisecond, 60*time.Millisecond)}
)
