package servertest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/raft/lease"
)

const (
	leaseTTL  = lease.DefaultTTL
	maxLeases = 8                // that one run passes around
	turnTime  = time.Second      // for which a holder may work
	queueTime = 15 * time.Second // in which a process that has lost a lease asks for it again, or exits
)

// passLeasesAround lets a process get a lease a second time. Other faults hardly ever do that, because
// a process that loses a lease waits behind all others, and most actions restart it.
func (c *cluster) passLeasesAround() {
	if len(c.leasesOfService()) == 0 {
		return
	}
	c.within(leaseTTL, c.onlyRunningProcessesUseLeases) // until then, a crashed one may hold a lease or wait for it
	held := c.leasesOfService()
	c.rand.Shuffle(len(held), func(i, j int) { held[i], held[j] = held[j], held[i] })
	if len(held) > maxLeases {
		c.log.omit("The service holds many leases, so the test has revoked only some of them.")
		held = held[:maxLeases]
	}
	var passes sync.WaitGroup
	for _, l := range held {
		time.Sleep(time.Millisecond)
		passes.Go(func() { c.passAround(l) }) // it changes nothing in c
	}
	passes.Wait()
}

func (c *cluster) leasesOfService() []lease.Info {
	return slices.DeleteFunc(c.heldLeases(""), func(l lease.Info) bool { return l.Name == jobName })
}

func (c *cluster) onlyRunningProcessesUseLeases() bool {
	running := runningProcesses(c.members())
	return !slices.ContainsFunc(running, func(p *process) bool { return p.Server.Leases.Stats().GroupSessions > len(running) })
}

// passAround revokes a lease until a process has it again. Waiting calls get it in their order, so each
// member needs at most one turn.
func (c *cluster) passAround(held lease.Info) {
	var holders []*process
	for range c.members() {
		holder := c.processOf(held.Node)
		holders = append(holders, holder)
		time.Sleep(turnTime)
		if holder == nil || !c.revoke(held) {
			return // the lease has ended by itself
		}
		next, passed := c.awaitNextHolder(held, holder)
		if !passed || !holder.alive() {
			break
		}
		if slices.Contains(holders, c.processOf(next.Node)) {
			c.log.notef("%s has the lease %q a second time, without a restart", next.Node, next.Name)
			time.Sleep(turnTime)
			return
		}
		held = next
	}
	c.log.omit("The test has revoked a lease of the service, and no process has got it a second time.")
}

// revoke reports whether it has taken a lease from its holder.
func (c *cluster) revoke(held lease.Info) (revoked bool) {
	c.callLeases(3*leaseTTL, func(ctx context.Context, leases *lease.Leases) (err error) {
		revoked, err = leases.Revoke(ctx, held.Name, held.Token)
		return err
	})
	if revoked {
		c.log.notef("the lease %q of %s is revoked", held.Name, held.Node)
	}
	return revoked
}

// awaitNextHolder waits until a revoked lease is held again, and its former holder has reacted. A service
// may exit some time after it has lost a lease, and that must not look like the effect of a later action.
func (c *cluster) awaitNextHolder(revoked lease.Info, former *process) (next lease.Info, ok bool) {
	ok = c.within(queueTime, func() bool {
		held := c.heldLeases(revoked.Name)
		if len(held) == 0 || held[0].Name != revoked.Name {
			return false
		}
		next = held[0]
		return next.Waiting >= revoked.Waiting || !former.alive()
	})
	return next, ok
}

// processOf returns the running process of a member, or nil.
func (c *cluster) processOf(name string) *process {
	for _, h := range c.members() {
		if h.name == name {
			return h.process()
		}
	}
	return nil
}

// heldLeases returns the leases whose names begin with prefix, sorted by name. It returns none if no
// member answers.
func (c *cluster) heldLeases(prefix string) (held []lease.Info) {
	c.callLeases(requestTimeout, func(ctx context.Context, leases *lease.Leases) (err error) {
		held, err = leases.List(ctx, prefix)
		return err
	})
	return held
}

// callLeases calls f on one member after the other, until it succeeds.
func (c *cluster) callLeases(timeout time.Duration, f func(context.Context, *lease.Leases) error) {
	for _, p := range runningProcesses(c.members()) {
		if p.call(timeout, func(ctx context.Context, p *process) error { return f(ctx, p.Server.Leases) }) == nil {
			return
		}
	}
}
