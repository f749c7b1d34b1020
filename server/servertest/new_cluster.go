package servertest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/parley-go/parley/internal/firststart"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

// This file has the operator's step for a new cluster, and checks that no cluster begins without it.

// requestNewCluster does what "parley init" does. It needs no process, because the function that starts
// a node may wait until that node is ready.
func requestNewCluster(h *host) error {
	running := h.supervisor.runningMachine()
	if running == nil {
		return errors.New("the node does not run")
	}
	return firststart.Request(running.Context(), machine.Of(running).Disk, dataDir)
}

// startNewCluster asks a started voter for a new cluster.
func (c *cluster) startNewCluster(h *host) {
	time.Sleep(maxStartDelay)
	var err error
	done := func() bool {
		err = requestNewCluster(h)
		return err == nil || h.process().ready() // the service may have asked too; loseAllVolumes finds that
	}
	if !c.within(time.Minute, done) {
		c.failf(ruleProgress, "%v does not start the new cluster: %v", h, err)
	}
}

// loseAllVolumes ends a run. The first voters start with the same Config, but without their data, and must wait.
func (c *cluster) loseAllVolumes() {
	r := c.world.Rand("volumes")
	var backup []byte
	if p := c.members()[0].process(); p != nil && r.IntN(2) == 0 {
		backup, _ = p.backup() // without it, the nodes start empty
	}
	for _, h := range c.hosts {
		h.supervisor.crash()
	}
	if c.subject == ofLibrary {
		c.checkNeedsSeeds(c.members()[0])
	}
	c.log.notef("all nodes stop, and %v start without their volumes (Config.Raft.Backup: %t)", c.voters, backup != nil)
	var outsiders []*host
	for _, h := range filter(c.hosts, func(h *host) bool { return slices.Contains(c.voters, h.name) }) {
		c.world.Wipe(h.name)
		p := c.program(h)
		p.backup = backup
		outsider := c.startOutsider(h, p)
		outsider.supervisor.allowExit(true) // a service may give up on a cluster that is not ready
		outsiders = append(outsiders, outsider)
	}
	defer stopOutsiders(outsiders...)
	time.Sleep(noticeTime)
	for _, h := range outsiders {
		c.checkWaitsForOperator(h)
	}
}

func (c *cluster) checkWaitsForOperator(h *host) {
	if groups := h.process().leads(); len(groups) > 0 {
		c.log.failf(ruleFreshReads, "%v has started a second cluster, in which it leads %q; "+
			"a service must not call Server.StartNewCluster at each start", h, groups)
	}
	if c.subject != ofLibrary {
		return
	}
	if text := statusText(h); !strings.Contains(text, "parley init "+dataDir) {
		c.log.failf(ruleNamed, "%v waits for an operator, and does not name the command; it says: %s", h, text)
	}
}

// checkRefusesNewCluster checks that a node which sees data refuses the step.
func (c *cluster) checkRefusesNewCluster(h *host) {
	if err := requestNewCluster(h); err == nil {
		c.failf(ruleOneHistory, "%v has accepted a request for a new cluster, beside nodes with data", h)
	}
}

// checkNeedsSeeds checks that a stopped member does not start as a single server.
func (c *cluster) checkNeedsSeeds(h *host) {
	p := c.program(h)
	p.config.Seeds = nil
	p.config.Voters = []string{h.name}
	single := c.startOutsider(h, p)
	single.supervisor.allowExit(true)
	defer stopOutsiders(single)
	time.Sleep(time.Second)
	if err := single.supervisor.exit(); !errors.Is(err, server.ErrInvalid) {
		c.log.failf(ruleOneHistory, "%v has other members, and starts without seeds: %v", h, err)
	}
}

// checkStaysAlone checks that a server without seeds adds no member.
func (c *cluster) checkStaysAlone(single *process) {
	err := single.call(requestTimeout, func(ctx context.Context, p *process) error {
		m := p.Server.Node.Status().Membership
		m.Learners = []string{"other"}
		return p.Server.Node.Reconfigure(ctx, m)
	})
	if !errors.Is(err, raft.ErrMembership) {
		c.log.failf(ruleOneHistory, "%v has no seeds, and does not refuse another member: %v", single, err)
	}
}
