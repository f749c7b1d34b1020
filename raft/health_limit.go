package raft

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/transport"
)

// The probes and health checks of all groups of a host run at the same time. These limits for their calls to
// one node leave a quarter of the 4,096 calls of transport/tcp to commands. A call waits for its turn within
// its own deadline, so a silent node takes no longer with more groups, and delays no call to another node.
const (
	maxReportCalls  = 1024 // the node answers them at once
	maxRelayedCalls = 2048 // the node first asks other nodes, which may be silent
)

// A callLimit limits the calls in flight to each node. It is safe for concurrent use.
type callLimit struct {
	limit int

	mu    sync.Mutex
	nodes map[string]*callSlots // only those with callers
}

type callSlots struct {
	taken   chan struct{}
	callers int // including those that wait; guarded by callLimit.mu
}

func newCallLimit(limit int) *callLimit {
	return &callLimit{limit: limit, nodes: map[string]*callSlots{}}
}

// wait waits until a call to a node may begin, or until ctx ends, which makes the call fail without
// being sent. Call done after the call.
func (l *callLimit) wait(ctx context.Context, node string) (done func()) {
	slots := l.join(node)
	select {
	case slots.taken <- struct{}{}:
		return func() {
			<-slots.taken
			l.leave(node)
		}
	case <-ctx.Done():
		return func() { l.leave(node) }
	}
}

func (l *callLimit) join(node string) *callSlots {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nodes[node] == nil {
		l.nodes[node] = &callSlots{taken: make(chan struct{}, l.limit)}
	}
	l.nodes[node].callers++
	return l.nodes[node]
}

func (l *callLimit) leave(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes[node].callers--
	if l.nodes[node].callers == 0 {
		delete(l.nodes, node)
	}
}

// askForReport asks a node for its report on behalf of a probe or a health check. A full transport says
// nothing about that node, so the call is then repeated until ctx ends.
func (r *replica) askForReport(ctx context.Context, to peer.Target) (peer.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, to.Timeout)
	defer cancel()
	done := r.host.reportCalls.wait(ctx, to.Node)
	defer done()
	for {
		report, err := r.requests.Report(ctx, to)
		if !errors.Is(err, transport.ErrOverflow) || !wait.Slept(ctx, r.config.Heartbeat/8) {
			return report, err
		}
	}
}

// askForLinks asks a voter to check its links, for which the other voters get the time timeout.
func (r *replica) askForLinks(ctx context.Context, to peer.Target, timeout time.Duration) (peer.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, to.Timeout)
	defer cancel()
	done := r.host.relayedCalls.wait(ctx, to.Node)
	defer done()
	return r.requests.CheckLinks(ctx, to, timeout)
}

// limitRead is like callLimit.wait, for a read of a probe or a health check.
func (r *replica) limitRead(ctx context.Context) (done func()) {
	leader := r.view().leader
	if leader == "" || leader == r.name {
		return func() {}
	}
	return r.host.relayedCalls.wait(ctx, leader)
}
