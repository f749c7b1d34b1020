package server

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

// Gossip values have no room for all groups that a program adds. So a node without data of such a group asks
// the other nodes. Their answers say whether it may help to start the group, and whether it is ready without it.

// An addedGuard has an inquiry for each added group that has no data on this node. Only its goroutines call
// other parts, and never with mu, because a raft.Node calls the guard with its own lock.
type addedGuard struct {
	node    string
	cluster *gossip.Cluster
	wake    chan struct{}

	mu        sync.Mutex
	active    bool                // the groups of the server have started, so all further ones are added
	inquiries map[string]*inquiry // by group
	asking    map[string]bool     // the nodes with calls in flight
	hasAsked  bool                // the first round has begun

	joinedEmpty bool // this process has joined a running cluster with a new disk
	// newDisk is like joinedEmpty, until the node has reached all members. It may have lost groups whose
	// other nodes are down.
	newDisk bool
	lacking map[string]bool // the groups that were closed while they may have been lost
}

// A stateGroup is what an addedGuard uses of the group "state".
type stateGroup struct {
	node       *raft.Node
	ask        dataQuery
	founded    func() bool // this process has helped to start the group
	diskIsNew  bool        // the newDiskMark was set at the start
	removeMark func()
}

// A guardedTransport passes a guard to raft.NewHost, which keeps only the transport.
type guardedTransport struct {
	transport.Transport
	guard *addedGuard
	logs  *groupLogs
}

// Unguarded returns the transport of the host.
func (t guardedTransport) Unguarded() transport.Transport { return t.Transport }

// HasLog reports whether this node may have data of a group that it does not run.
func (t guardedTransport) HasLog(group string) bool { return t.logs.exists(group) }

// WatchEmptyGroup is called when a node starts without data, or with only a backup.
func (t guardedTransport) WatchEmptyGroup(group string) (isNew func() (isNew, decided bool), stop func(hasData bool)) {
	return t.guard.watch(group)
}

func newAddedGuard(node string, cluster *gossip.Cluster) *addedGuard {
	return &addedGuard{
		node: node, cluster: cluster, wake: make(chan struct{}, 1),
		inquiries: map[string]*inquiry{}, asking: map[string]bool{}, lacking: map[string]bool{},
	}
}

// activate makes the guard watch the groups that start from now on.
func (g *addedGuard) activate(diskIsNew bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.active = true
	g.joinedEmpty, g.newDisk = diskIsNew, diskIsNew
}

func (g *addedGuard) watch(group string) (isNew func() (isNew, decided bool), stop func(hasData bool)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.active {
		return func() (bool, bool) { return false, true }, func(bool) {}
	}
	q := newInquiry(g.newDisk || g.lacking[group])
	delete(g.lacking, group)
	early := !g.hasAsked // the node may have restarted without the storage of this group
	g.inquiries[group] = q
	wait.Wake(g.wake)
	isNew = func() (isNew, decided bool) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.inquiries[group] != q {
			return false, true
		}
		if g.joinedEmpty || early {
			return q.isNewAfterFirstAnswers()
		}
		return q.isNew(), true
	}
	return isNew, func(hasData bool) { g.end(group, q, hasData) }
}

// end ends an inquiry. hasData says whether this node has data of the group.
func (g *addedGuard) end(group string, q *inquiry, hasData bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inquiries[group] != q {
		return
	}
	delete(g.inquiries, group)
	if !hasData && q.mayLackData() {
		g.lacking[group] = true
	}
}

func (g *addedGuard) obstacle(group string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if q := g.inquiries[group]; q != nil {
		return q.obstacle()
	}
	return emptyIsSearching // the node is starting or closing
}

func (g *addedGuard) restoreObstacle(group string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if q := g.inquiries[group]; q != nil {
		return q.restoreObstacle()
	}
	return restoreIsSearching
}

// run asks the other nodes until ctx ends. It is idle while there are no inquiries.
func (g *addedGuard) run(ctx context.Context, state stateGroup) {
	var calls sync.WaitGroup
	defer calls.Wait()
	if !state.diskIsNew && !g.awaitInquiry(ctx) {
		return
	}
	if !g.awaitCluster(ctx, state.node) {
		return
	}
	switch {
	case !state.diskIsNew:
	case state.founded():
		g.endNewDisk(true)
		state.removeMark()
	default:
		calls.Go(func() { g.reachMembers(ctx, state) })
	}
	for g.awaitInquiry(ctx) {
		g.endFinished(ctx, state.ask)
		for node, due := range g.beginRound(g.findPeers(state.node)) {
			calls.Go(func() { g.askNode(ctx, state.ask, node, due) })
		}
		select {
		case <-g.wake:
		case <-time.After(dataPoll):
		case <-ctx.Done():
		}
		_ = wait.Sleep(ctx, roundPause) // awaitInquiry sees the end of ctx
	}
}

// roundPause lets groups that start one after the other share a round.
const roundPause = 10 * time.Millisecond

// awaitInquiry returns false if ctx has ended.
func (g *addedGuard) awaitInquiry(ctx context.Context) bool {
	for ctx.Err() == nil && len(g.openInquiries()) == 0 {
		select {
		case <-g.wake:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

func (g *addedGuard) openInquiries() map[string]*inquiry {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.inquiries)
}

// awaitCluster waits until this node knows the present members of the group "state", and has joined gossip.
func (g *addedGuard) awaitCluster(ctx context.Context, state *raft.Node) bool {
	for state.Barrier(ctx) != nil {
		if !wait.Slept(ctx, time.Second) { // a removed node may be added again
			return false
		}
	}
	limited, cancel := context.WithTimeout(ctx, maxSearch)
	defer cancel()
	_ = g.cluster.Ready(limited) // a single voter goes on without its seeds
	return ctx.Err() == nil
}

// reachMembers ends newDisk when all members of the group "state" answer. It removes the mark when the groups
// that were started until then have data, or are known to be new.
func (g *addedGuard) reachMembers(ctx context.Context, state stateGroup) {
	for len(state.ask.survey(ctx, g.findPeers(state.node).members, "state")[0][unknownData]) > 0 {
		if !wait.Slept(ctx, longestAskInterval) {
			return
		}
	}
	g.endNewDisk(false)
	for g.mayLackAGroup() {
		if !wait.Slept(ctx, shortestAskInterval) {
			return
		}
	}
	state.removeMark()
}

func (g *addedGuard) mayLackAGroup() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, q := range g.inquiries {
		if q.mayLackData() {
			return true
		}
	}
	return len(g.lacking) > 0
}

// endNewDisk ends newDisk for later groups. If the cluster is as new as the disk, no group can have been lost.
func (g *addedGuard) endNewDisk(clusterIsNew bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.joinedEmpty, g.newDisk = !clusterIsNew, false
	for _, q := range g.inquiries {
		q.mayBeLost = q.mayBeLost && !clusterIsNew
	}
	if clusterIsNew {
		clear(g.lacking)
	}
}

func (g *addedGuard) findPeers(state *raft.Node) peers {
	m := state.Status().Membership
	p := peers{known: true, members: g.others(m.Voters, m.Outgoing, m.Learners)}
	for member := range g.cluster.Members() {
		isServer := member.Value(valuePrefix+"state") != "" || m.Contains(member.Name)
		if isServer && member.Name != g.node {
			p.running = append(p.running, member.Name)
		}
	}
	return p
}

// others returns each name of the lists once, except that of this node.
func (g *addedGuard) others(lists ...[]string) []string {
	return slices.DeleteFunc(union(lists...), func(name string) bool { return name == g.node })
}

func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// endFinished ends the inquiries of the groups that have data on this node by now.
func (g *addedGuard) endFinished(ctx context.Context, ask dataQuery) {
	for group, q := range g.openInquiries() {
		if ask(ctx, g.node, group) == groupData {
			g.end(group, q, true)
		}
	}
}

// beginRound returns the inquiries that are due, for each node that is not being asked already. So a silent
// node delays no other.
func (g *addedGuard) beginRound(p peers) map[string]map[string]*inquiry {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hasAsked = true
	for _, q := range g.inquiries {
		q.setPeers(p)
	}
	round := map[string]map[string]*inquiry{}
	for _, node := range union(p.running, p.members) {
		if g.asking[node] {
			continue
		}
		due := maps.Clone(g.inquiries)
		maps.DeleteFunc(due, func(_ string, q *inquiry) bool { return !q.isDue(node) })
		if len(due) > 0 {
			round[node] = due
			g.asking[node] = true
		}
	}
	return round
}

// askNode records each answer as it arrives.
func (g *addedGuard) askNode(ctx context.Context, ask dataQuery, node string, due map[string]*inquiry) {
	record := dataQuery(func(ctx context.Context, node, group string) dataKind {
		kind := ask(ctx, node, group)
		g.mu.Lock()
		defer g.mu.Unlock()
		due[group].record(node, kind)
		return kind
	})
	if slices.Contains(record.surveyNode(ctx, node, slices.Sorted(maps.Keys(due))), unknownData) {
		_ = wait.Sleep(ctx, shortestAskInterval) // a refused connection fails at once
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.asking, node)
}
