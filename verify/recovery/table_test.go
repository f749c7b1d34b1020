package recovery

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/parley-go/parley/breaker"
)

var grid = flag.Bool("grid", false, "run each row with all faults and all settings")

// A call is one request. Each has its own number.
type call func(ctx context.Context, number int) error

// A program starts its parts on a node. It returns the call of that node, or nil if the node only serves.
type program func(*node) call

// A row is a blocking call and the nodes that serve it.
type row struct {
	name      string
	near, far float64  // calls a second, on near and on far links
	most      float64  // limits the rate of callers that cancel, as for a call that runs one at a time
	fault     fault    // of a run without -grid, for callers with a deadline
	spare     string   // a server without which the calls must succeed; empty if there is none
	servers   []string // default: voters
	server    program
	client    program // runs on a node of its own; with nil, the calls are those of server c
}

var rows = []row{
	{name: "tcp.Call", near: 200, far: 100, fault: cut, server: echo, client: tcpCall},
	{name: "tcp.Identify", near: 50, far: 50, fault: cut, server: echo, client: tcpIdentify},
	// A balancer ignores cancelled calls on purpose, so it keeps a silent backend, and has no spare.
	{name: "lb.Run", near: 200, far: 100, fault: restart, server: echo, client: balanced},
	{name: "breaker.Bulkhead", near: 200, far: 100, fault: cut, server: echo, client: bulkhead(breaker.BulkheadConfig{})},
	{name: "retry.Deduplicator", near: 200, far: 100, fault: cut, server: echo, client: deduplicated},
	{name: "gossip.Ready", near: 50, far: 50, fault: cold, spare: "a", server: gossipReady},

	{name: "raft.Node.Propose", near: 200, far: 100, fault: cut, spare: "a", server: onNode(nodePropose)},
	{name: "raft.Node.Barrier", near: 200, far: 100, fault: cut, spare: "a", server: onNode(barrier)},
	{name: "raft.Node.NewSession", near: 200, far: 150, fault: cold, spare: "a", server: onNode(nodeSession)},
	{name: "raft.Node.CheckReady", near: 50, far: 50, fault: noQuorum, spare: "a", server: onNode(checkReady)},
	{name: "raft.Node.CheckAvailable", near: 50, far: 50, fault: cut, spare: "a", server: onNode(checkAvailable)},
	{name: "raft.Node.Health", near: 20, far: 20, fault: cut, server: onNode(health)},
	{name: "raft.Node.GroupVersion", near: 20, far: 20, fault: cut, server: onNode(groupVersion)},
	{name: "raft.Node.Backup", near: 10, far: 10, fault: stalledDisks, spare: "a", server: onNode(backup)},
	{name: "raft.Node.Compare", near: 10, far: 1, most: 10, fault: cut, server: onNode(compare)},
	{name: "raft.Node.AddVoter", near: 20, far: 20, fault: noQuorum, spare: "a", server: onNode(addVoter)},
	{name: "raft.Node.TransferLeadership", near: 1, far: 1, most: 2, fault: noQuorum, server: onNode(transferLeadership)},
	{name: "raft.Client.Propose", near: 300, far: 150, fault: cut, spare: "a", server: raftMember, client: clientPropose},
	{name: "raft.Client.Query", near: 300, far: 150, fault: noQuorum, spare: "a", server: raftMember, client: clientQuery},
	{name: "raft.Client.NewSession", near: 300, far: 150, fault: cold, spare: "a", server: raftMember, client: clientSession},
	{name: "server.Propose", near: 300, far: 100, fault: restart, spare: "a", server: serverPropose},
	// On far links, 64 commands in flight serve at most 800 calls a second on the leader, and 400 on a follower.
	{name: "server.Propose-wide", near: 1000, far: 1000, fault: restart, spare: "a", server: serverPropose},
	{name: "server.StartGroup", near: 200, far: 100, fault: restart, spare: "a", server: groupPropose},

	{name: "lease.Acquire", near: 200, far: 100, fault: cut, spare: "a", server: leaseMember, client: onLeaseClient(acquire(manyKeys))},
	{name: "lease.Acquire-member", near: 200, far: 100, fault: noQuorum, spare: "a", server: onLeaseMember(acquire(manyKeys))},
	{name: "lease.Acquire-hot", near: 30, far: 2, most: 20, fault: stalledDisks, spare: "a", server: leaseMember, client: onLeaseClient(acquire(hotKey))},
	{name: "lease.TryAcquire", near: 50, far: 50, fault: restart, spare: "a", server: leaseMember, client: onLeaseClient(tryAcquire)},
	{name: "lease.Lead", near: 50, far: 50, fault: cold, spare: "a", server: leaseMember, client: onLeaseClient(lead)},
	{name: "lease.Leaders", near: 20, far: 20, fault: cut, spare: "a", server: leaseMember, client: onLeaseClient(leaders)},
	{name: "lease.List", near: 200, far: 84, fault: cut, spare: "a", server: leaseMember, client: onLeaseClient(listLeases)},
	{name: "lease.Revoke", near: 50, far: 30, fault: cut, spare: "a", server: leaseMember, client: onLeaseClient(revoke)},
	{name: "lease.Once", near: 50, far: 30, fault: cut, spare: "a", server: leaseMember, client: onLeaseClient(once)},
	{name: "admin.Leases", near: 200, far: 20, fault: cut, spare: "a", server: leaseMember, client: adminLeases},

	{name: "quorum.Store.Put", near: 200, far: 100, fault: stalledDisks, spare: "a", server: storePut(manyKeys)},
	{name: "quorum.Store.Put-hot", near: 200, far: 100, fault: stalledDisks, spare: "a", server: storePut(hotKey)},
	{name: "quorum.Store.List", near: 50, far: 50, fault: cut, spare: "a", server: storeList},
	{name: "quorum.Siblings.Put", near: 200, far: 100, fault: stalledDisks, spare: "a", server: siblingsPut(manyKeys)},
	{name: "quorum.Siblings.Put-hot", near: 50, far: 20, fault: stalledDisks, spare: "a", server: siblingsPut(hotKey)},
	{name: "replicate.Update", near: 200, far: 100, fault: stalledDisks, spare: "a", server: replicateUpdate(manyKeys)},
	{name: "replicate.Update-hot", near: 200, far: 100, fault: stalledDisks, spare: "a", server: replicateUpdate(hotKey)},
	{name: "replicate.Ready", near: 50, far: 50, fault: cold, server: replicateReady},

	{name: "shared.Take", near: 200, far: 100, fault: cut, server: sharedTake(sixKeys, failClosed)},
	{name: "shared.Take-remote", near: 200, far: 100, fault: cut, server: sharedTake(keyOf("a"), failClosed)},
	{name: "shared.Take-share", near: 200, far: 100, fault: cut, spare: "a", server: sharedTake(keyOf("a"), useShare)},
	{name: "ratelimit.StoreWaiter", near: 300, far: 100, fault: stalledDisks, server: echo, client: boundedWaiter},
	{name: "ratelimit.StoreWaiter-unbounded", near: 300, far: 100, fault: stalledDisks, server: echo, client: unboundedWaiter},

	{name: "cache.Get", near: 200, far: 100, fault: cut, spare: "b", server: onCache(cacheGet(manyKeys))},
	{name: "cache.Get-hot", near: 200, far: 100, fault: cut, spare: "b", server: onCache(cacheGet(hotKey))},
	{name: "cache.Get-remote", near: 200, far: 100, fault: cut, spare: "b", server: onCache(cacheGet(keyOf("b")))},
	{name: "cache.Set-hot", near: 50, far: 4, fault: cut, server: onCache(cacheSet)},
	{name: "cache.Invalidate", near: 200, far: 100, fault: cut, server: onCache(cacheInvalidate)},
	{name: "cache.InvalidateAll", near: 50, far: 50, fault: cut, server: onCache(cacheInvalidateAll)},

	{name: "pubsub.Bus.Publish", near: 50, far: 8, fault: cut, server: echo, client: publish},
	{name: "pubsub.Log.Append", near: 200, far: 100, fault: stalledDisks, server: onLog(appendOrder)},
	{name: "pubsub.Log.Consume", near: 50, far: 50, fault: stalledDisks, server: onLog(consume)},
	{name: "pubsub.Client.Append", near: 200, far: 100, fault: cut, server: logServer, client: onLogClient(appendOrder)},
	{name: "pubsub.Client.Read", near: 50, far: 50, fault: cut, server: logServer, client: onLogClient(read)},
	{name: "pubsub.Client.Follow", near: 50, far: 50, fault: restart, server: logServer, client: onLogClient(follow)},
	{name: "pubsub.Client.Consume", near: 50, far: 50, fault: cut, server: logServer, client: onLogClient(consume)},
	{name: "pubsub.Client.MoveGroup", near: 50, far: 50, fault: stalledDisks, server: groupServer, client: administer},

	// The signatures of 100 calls a second on near links would take a minute of processor time for each cell.
	{name: "pbft.Node.Propose", near: 5, far: 20, most: 20, fault: noQuorum, spare: "a", servers: replicas, server: pbftNodePropose},
	{name: "pbft.Client.Propose", near: 20, far: 100, most: 20, fault: cut, spare: "a", servers: replicas, server: pbftNodePropose, client: pbftClientPropose},
}

// The delays of a link, in one direction.
const (
	nearLink = 2 * time.Millisecond
	farLink  = 40 * time.Millisecond
)

type arrivals string

const (
	paced  arrivals = "paced" // with equal gaps
	random arrivals = "random"
)

// A setting describes the network and the callers.
type setting struct {
	arrivals      arrivals
	link, timeout time.Duration
	cancels       bool    // the callers have no deadline, and cancel at the timeout
	cancelRate    float64 // their calls a second
}

func (s setting) String() string {
	if s.cancels {
		return fmt.Sprintf("%s,%v,cancel,%v", s.arrivals, s.link, s.cancelRate)
	}
	return fmt.Sprintf("%s,%v,%v", s.arrivals, s.link, s.timeout)
}

// deadlineSettings have each pair of values. The first is that of a run without -grid.
// Much shorter timeouts may not recover: docs/guarantees.md#recovery
var deadlineSettings = []setting{
	{arrivals: paced, link: farLink, timeout: time.Second},
	{arrivals: paced, link: farLink, timeout: 5 * time.Second},
	{arrivals: random, link: farLink, timeout: time.Second},
	{arrivals: paced, link: nearLink, timeout: time.Second},
	{arrivals: random, link: nearLink, timeout: 5 * time.Second},
}

// cancelAfter is less than half an election timeout, so no single call shows that a leader is silent.
const cancelAfter = 300 * time.Millisecond

// cancelSettings are those of an HTTP handler whose clients give up. The first is that of a run without -grid.
var cancelSettings = []setting{
	cancelling(paced, 2),
	cancelling(random, 2),
	cancelling(paced, 100),
	cancelling(random, 100),
}

func cancelling(a arrivals, rate float64) setting {
	return setting{arrivals: a, link: nearLink, timeout: cancelAfter, cancels: true, cancelRate: rate}
}

func TestRecovers(t *testing.T) {
	for _, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			if *grid {
				runCells(t, r, deadlineFaults, deadlineSettings)
				runCells(t, r, r.cancelFaults(), cancelSettings)
			} else {
				runCells(t, r, []fault{r.fault}, deadlineSettings[:1])
				runCells(t, r, r.cancelFaults()[:1], cancelSettings[:1])
			}
		})
	}
}

func runCells(t *testing.T, r row, faults []fault, settings []setting) {
	for _, f := range faults {
		for _, s := range settings {
			t.Run(fmt.Sprintf("%s/%v", f, s), func(t *testing.T) { runCell(t, r, f, s) })
		}
	}
}
