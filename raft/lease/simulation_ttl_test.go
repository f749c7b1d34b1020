package lease

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/parley-go/parley/transport/sim"
)

var simulatedTTLs = []time.Duration{testTTL / 2, testTTL, 2 * testTTL}

// ttlChanges is the fault of TestSimulation that changes the TTL. The other faults hardly ever cut off a
// holder just when a node with a shorter TTL begins to lead, so one step does all of that.
type ttlChanges struct {
	*world
	history *history
	boot    func(t *sim.Transport) // starts a process
	used    []time.Duration        // by any node so far
}

// step gives one node another TTL, and lets the node with the longest TTL lead for a while. Then it cuts
// off a holder, moves the leadership to the node with the shortest TTL, and may revoke the lease. All nodes
// must be running.
func (c *ttlChanges) step(random *rand.Rand) {
	c.changeOneNode(random)
	byTTL := slices.SortedStableFunc(slices.Values(group), func(a, b string) int { return cmp.Compare(c.ttlOf(a), c.ttlOf(b)) })
	shortest, longest := byTTL[0], byTTL[len(byTTL)-1]
	tryTransfer(c.of(longest), longest)
	process := processes[random.IntN(len(processes))]
	c.crash(process) // only a new session counts a longer TTL
	c.Restart(process, c.boot)
	time.Sleep(time.Duration(random.Int64N(int64(2 * c.ttlOf(longest))))) // the record may have to outlast a timer

	name, held := c.awaitHolder(c.ttlOf(shortest))
	if name == "" {
		return
	}
	c.history.falls++
	others := slices.DeleteFunc(slices.Concat(group, processes), func(node string) bool { return node == held.node })
	c.Partition([]string{held.node}, others)
	tryTransfer(c.of(shortest), shortest)
	ctx, cancel := context.WithTimeout(background, c.ttlOf(longest))
	defer cancel()
	if random.IntN(2) == 0 && slices.Max(c.used) <= 2*slices.Min(c.used) { // Revoke has an exception for a larger fall
		_, _ = c.of(shortest).Revoke(ctx, name, held.token) // may fail
	}
	<-ctx.Done()
}

func (c *ttlChanges) ttlOf(node string) time.Duration { return c.of(node).member.ttl }

// changeOneNode restarts a node with another TTL. Nodes that restart later get that TTL too.
func (c *ttlChanges) changeOneNode(random *rand.Rand) {
	node := group[random.IntN(len(group))]
	others := slices.DeleteFunc(slices.Clone(simulatedTTLs), func(ttl time.Duration) bool { return ttl == c.ttlOf(node) })
	c.ttl = others[random.IntN(len(others))]
	c.used = append(c.used, c.ttl)
	c.crash(node)
	c.Restart(node, c.start)
	time.Sleep(testTTL / 4) // the node catches up
}

// awaitHolder returns a lease whose holder counts more than a TTL. The name is empty if none comes soon.
func (c *ttlChanges) awaitHolder(ttl time.Duration) (name string, held holder) {
	for range 10 {
		for _, name := range names {
			held := c.history.latestHolder(name)
			if held.ctx == nil || held.ctx.Err() != nil {
				continue
			}
			if s := c.of(held.node).liveSession(); s != nil && s.currentTTL() > ttl {
				return name, held
			}
		}
		time.Sleep(testTTL / 10)
	}
	return "", holder{}
}

func (h *history) latestHolder(name string) holder {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.holders[name]
}
