package server

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/wait"
)

// A round of discovery tries only a few random addresses, so it can miss the nodes with data for any length
// of time. A guard therefore asks all seeds itself, and introduces those that answer to gossip.

const (
	// maxSearch is how long an empty node waits for the first answer of another node. Nodes that have
	// lost a member try its address about every five seconds.
	maxSearch = 10 * time.Second
	// maxJoinWait is how long it then waits until gossip shows all seeds that have answered. A seed can
	// answer and never appear there, for example if it stops after its answer.
	maxJoinWait = time.Minute
	// searchInterval is the time between the attempts of both waits.
	searchInterval = 3 * time.Second
	// spreadTime is the time that the values of all members get after the waits.
	spreadTime = time.Second
)

// runningSeeds has the addresses of the seeds that have answered, by their names.
type runningSeeds map[string]string

// search ends the search when this node knows the cluster and all seeds that answer, or when no other
// node answers.
func (g *newGroupGuard) search(ctx context.Context) {
	stop := g.recordEmptyNodes(ctx)
	missing := g.findSeeds(ctx)
	empty := stop()
	maps.DeleteFunc(missing, func(name, _ string) bool { return empty[name] })
	g.awaitMembers(ctx, missing)
	if g.cluster.Status().Members > 1 {
		_ = wait.Sleep(ctx, spreadTime) // ctx is checked below
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.searching = ctx.Err() != nil
}

// recordEmptyNodes collects the nodes that gossip shows without data. The search need not wait for such a node
// if it leaves again. It does wait for one with data, which may only be restarting.
func (g *newGroupGuard) recordEmptyNodes(ctx context.Context) (stop func() map[string]bool) {
	ctx, cancel := context.WithCancel(ctx)
	empty := map[string]bool{}
	var reader sync.WaitGroup
	reader.Go(func() {
		for event := range g.cluster.Events(ctx) {
			empty[event.Member.Name] = event.Member.Value(valuePrefix+g.group) == ""
		}
	})
	return func() map[string]bool {
		cancel()
		reader.Wait()
		return empty
	}
}

// findSeeds asks the seeds until this node has joined gossip, but for at most maxSearch.
func (g *newGroupGuard) findSeeds(ctx context.Context) runningSeeds {
	ctx, cancel := context.WithTimeout(ctx, maxSearch)
	defer cancel()
	ticker := time.NewTicker(searchInterval)
	defer ticker.Stop()
	running := runningSeeds{}
	lookedUp := g.askSeeds(ctx, running, leaveToDiscovery)

	alone, endAlone := context.WithCancel(ctx)
	var repeats sync.WaitGroup
	repeats.Go(func() {
		for alone.Err() == nil {
			select {
			case <-ticker.C:
				g.askSeeds(alone, running, g.cluster.Introduce)
			case <-alone.Done():
			}
		}
	})
	_ = g.cluster.Ready(ctx) // after the timeout, the search goes on with the nodes that are known
	endAlone()
	repeats.Wait()

	if !lookedUp { // the join may have prevented or cut short all later attempts
		g.askSeeds(ctx, running, g.cluster.Introduce)
	}
	return running
}

// leaveToDiscovery is for the first answers, because discovery usually finds the same nodes at that time.
func leaveToDiscovery(_, _ string) {}

// askSeeds adds the seeds that answer to running, and calls found at each answer. It reports whether the
// lookup of any seed has succeeded.
func (g *newGroupGuard) askSeeds(ctx context.Context, running runningSeeds, found func(name, address string)) (lookedUp bool) {
	addresses, err := gossip.DNS(g.seeds...)(ctx) // gossip reports a failed lookup
	names := make([]string, len(addresses))
	var calls sync.WaitGroup
	for i, address := range addresses {
		calls.Go(func() {
			name, err := g.transport.Identify(ctx, address)
			if err == nil && name != g.node {
				names[i] = name
				found(name, address)
			}
		})
	}
	calls.Wait()
	for i, name := range names {
		if name != "" {
			running[name] = addresses[i]
		}
	}
	return err == nil
}

// awaitMembers waits until gossip has shown each of the nodes, but for at most maxJoinWait.
func (g *newGroupGuard) awaitMembers(ctx context.Context, missing runningSeeds) {
	for range maxJoinWait / searchInterval {
		g.removeMembers(ctx, missing)
		if len(missing) == 0 || ctx.Err() != nil {
			return
		}
		for _, name := range slices.Sorted(maps.Keys(missing)) {
			g.cluster.Introduce(name, missing[name])
		}
	}
}

// removeMembers removes the nodes that gossip shows within searchInterval.
func (g *newGroupGuard) removeMembers(ctx context.Context, missing runningSeeds) {
	ctx, cancel := context.WithTimeout(ctx, searchInterval)
	defer cancel()
	for event := range g.cluster.Events(ctx) { // the first events are for the present members
		delete(missing, event.Member.Name)
		if len(missing) == 0 {
			return
		}
	}
}
