package server

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/raftguard"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport"
)

// Gossip values have no room for all groups that a program adds. So a node without data of such a group asks
// the other nodes. Their answers say whether it may help to start the group, and whether it is ready without it.
// This file only asks. peers.go finds the nodes to ask, inquiry.go keeps their answers for each group, and
// new_disk.go remembers across restarts that the disk is new. The rule is in start_rule.go.

// An addedGuard has an inquiry for each added group that has no data on this node. Only its goroutines call
// other parts, and never with mu, because a raft.Node calls the guard with its own lock.
type addedGuard struct {
	node   string
	wake   chan struct{}
	marked bool // the disk had the newDiskMark at the start; set by activate

	mu        sync.Mutex
	active    bool                // the groups of the server have started, so all later ones are added
	inquiries map[string]*inquiry // by group
	asking    map[string]bool     // the nodes with calls in flight
	hasAsked  bool                // the first round has begun

	joinedEmpty bool // this process has joined a running cluster with a new disk
	// newDisk is like joinedEmpty, until the node has reached all members. It may have lost groups whose
	// other nodes are down.
	newDisk bool
	lacking map[string]bool // the groups that were closed while they may have been lost
}

// A guardEnvironment has all I/O of an addedGuard.
type guardEnvironment struct {
	awaitPeers func(context.Context) bool
	findPeers  func() peers
	ask        dataQuery
	isFounder  func() bool // this disk has elected the first leader of the group "state"
	removeMark func()
}

// A guardedTransport passes a guard to raft.NewHost, which keeps only the transport.
type guardedTransport struct {
	transport.Transport
	guard *addedGuard
	logs  *groupLogs
}

var _ raftguard.Host = guardedTransport{}

// Unguarded returns the transport of the host.
func (t guardedTransport) Unguarded() transport.Transport { return t.Transport }

// HasLog reports whether this node may have data of a group that it does not run.
func (t guardedTransport) HasLog(group string) bool { return t.logs.exists(group) }

// WatchEmptyGroup is called when a node starts without data, or with only a backup.
func (t guardedTransport) WatchEmptyGroup(group string) raftguard.Watch {
	return t.guard.watch(group)
}

func newAddedGuard(node string) *addedGuard {
	return &addedGuard{
		node: node, wake: make(chan struct{}, 1),
		inquiries: map[string]*inquiry{}, asking: map[string]bool{}, lacking: map[string]bool{},
	}
}

// activate makes the guard watch the groups that start from now on.
func (g *addedGuard) activate(marked bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.active = true
	g.marked = marked
	g.joinedEmpty, g.newDisk = marked, marked
}

func (g *addedGuard) watch(group string) raftguard.Watch {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.active {
		return raftguard.Watch{}
	}
	q := newInquiry(g.newDisk || g.lacking[group])
	delete(g.lacking, group)
	early := !g.hasAsked // the node may have restarted without the storage of this group
	g.inquiries[group] = q
	wait.Wake(g.wake)
	isNew := func() (isNew, decided bool) {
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
	return raftguard.Watch{IsNew: isNew, Stop: func(own raftguard.Data) { g.end(group, q, own == raftguard.Committed) }}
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

// decide applies the rule to the present answers about a group.
func (g *addedGuard) decide(group string, hasBackup bool) decision {
	g.mu.Lock()
	defer g.mu.Unlock()
	if q := g.inquiries[group]; q != nil {
		return decide(q.situation(hasBackup))
	}
	return decide(situation{}) // the node is starting or closing
}

// run asks the other nodes until ctx ends. It is idle while there are no inquiries.
func (g *addedGuard) run(ctx context.Context, env guardEnvironment) {
	var calls sync.WaitGroup
	defer calls.Wait()
	if !g.marked && !g.awaitInquiry(ctx) {
		return
	}
	if !env.awaitPeers(ctx) {
		return
	}
	switch {
	case !g.marked:
	case env.isFounder():
		g.endNewDisk(true)
		env.removeMark()
	default:
		calls.Go(func() { g.reachMembers(ctx, env) })
	}
	for g.awaitInquiry(ctx) {
		g.endFinished(ctx, env.ask)
		found := env.findPeers()
		for node, due := range g.beginRound(found) {
			calls.Go(func() {
				defer g.endAsking(node)
				if !found[node].unannounced || g.checkIsServer(ctx, env.ask, node) {
					g.askNode(ctx, env.ask, node, due)
				}
			})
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

// reachMembers ends newDisk when all members of the group "state" answer. It removes the mark when the groups
// that were started until then have data, or are known to be new.
func (g *addedGuard) reachMembers(ctx context.Context, env guardEnvironment) {
	for len(env.ask.survey(ctx, env.findPeers().members(), "state")[raftguard.Unknown]) > 0 {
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
	env.removeMark()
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
		q.newDisk = q.newDisk && !clusterIsNew
	}
	if clusterIsNew {
		clear(g.lacking)
	}
}

// endFinished ends the inquiries of the groups that have data on this node by now.
func (g *addedGuard) endFinished(ctx context.Context, ask dataQuery) {
	for group, q := range g.openInquiries() {
		if ask(ctx, g.node, group) == raftguard.Committed {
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
	for node := range p {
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

// checkIsServer asks an unannounced peer whether it runs the group "state". One call serves all inquiries.
// If it does, it counts as a server. Otherwise it is asked again after longestAskInterval, as long as an added
// group lacks data on this node. Its silence holds up a group for at most firstAnswerTime.
func (g *addedGuard) checkIsServer(ctx context.Context, ask dataQuery, node string) bool {
	kind := ask(ctx, node, "state")
	isServer := kind != raftguard.Unknown && kind != raftguard.NoLog
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, q := range g.inquiries {
		q.checks[node] = serverCheck{q.checks[node].isServer || isServer, time.Now()}
	}
	return isServer
}

// askNode records each answer as it arrives.
func (g *addedGuard) askNode(ctx context.Context, ask dataQuery, node string, due map[string]*inquiry) {
	record := dataQuery(func(ctx context.Context, node, group string) raftguard.Data {
		kind := ask(ctx, node, group)
		g.mu.Lock()
		defer g.mu.Unlock()
		due[group].record(node, kind)
		return kind
	})
	if slices.Contains(record.surveyNode(ctx, node, slices.Sorted(maps.Keys(due))), raftguard.Unknown) {
		_ = wait.Sleep(ctx, shortestAskInterval) // a refused connection fails at once
	}
}

func (g *addedGuard) endAsking(node string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.asking, node)
}
