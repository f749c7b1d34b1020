package regions

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/raft"
)

// slowDown gives each node an uplink with the rate of the network, and one node a slower one.
func (w *network) slowDown(node string, mbit float64) {
	w.setLayout(func(r route) bottleneck {
		if r.from == node {
			return uplink(node, mbit)
		}
		return uplink(r.from, w.mbit)
	})
}

// A slowUplink is a load whose commands together need some seconds on the uplink of one node.
type slowUplink struct {
	rtt           time.Duration
	callers, size int
	mbit          float64
}

// drawSlowUplink draws a load for a node that sends so many copies of each command. A round of
// commands needs at least 3 s, because pbft keeps a primary that is only a little late.
func drawSlowUplink(seed, copies int) slowUplink {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	s := slowUplink{rtt: time.Duration(drawBetween(random, 1, 100)) * ms, callers: int(drawBetween(random, 4, 32))}
	s.size = int(drawBetween(random, 100_000, 300_000)) / s.callers
	seconds := drawBetween(random, 3, 4.5)
	s.mbit = math.Round(float64(8*copies*s.callers*s.size)/seconds/1e4) / 100
	return s
}

func (s slowUplink) run(t *testing.T, seed int, f func(c *cell)) {
	t.Run(fmt.Sprintf("seed=%d,%dx%dB,%v,%vMbit", seed, s.callers, s.size, s.rtt, s.mbit), func(t *testing.T) {
		onCell(t, link{s.rtt, 100}, s.size, f)
	})
}

// beforeSlowing is how long checkRecovery runs the load on fast links.
const beforeSlowing = 2 * time.Second

// checkRecovery slows a node down under load. It records a fault unless, within two minutes, five
// rounds of commands in a row take less than a second each.
func (s slowUplink) checkRecovery(c *cell, node string, command func(context.Context) error) {
	var fastInARow, latest atomic.Int64
	for range s.callers {
		c.watch(time.Second, func() {
			began := time.Now()
			err := command(c.ctx)
			latest.Store(int64(time.Since(began)))
			fastInARow.Add(1)
			if err != nil || time.Since(began) > time.Second {
				fastInARow.Store(0)
			}
		})
	}
	pause(beforeSlowing)
	c.slowDown(node, s.mbit)
	fastInARow.Store(0)
	began := time.Now()
	for fastInARow.Load() < int64(5*s.callers) {
		if time.Since(began) > 2*time.Minute {
			c.fault("slow", fmt.Sprint("after two minutes, a command takes ", time.Duration(latest.Load())))
			return
		}
		pause(100 * ms)
	}
	c.t.Log("recovered after", time.Since(began))
}

func TestDrawnSlowPrimary(t *testing.T) {
	for _, seed := range sparseSeeds(t) {
		s := drawSlowUplink(seed, 3)
		s.run(t, seed, func(c *cell) {
			g := c.pbftGroup(pbft.Config{}, noResult)
			s.checkRecovery(c, g.primary(), g.propose(s.size))
		})
	}
}

// The batches take 1 s and 2 s in turn, so requests are late for only a third of the time.
func TestPBFTReplacesAPrimaryThatIsNeverQuick(t *testing.T) {
	s := slowUplink{rtt: 25 * ms, callers: 21, size: 13_026, mbit: 2.16}
	onCell(t, link{s.rtt, 100}, s.size, func(c *cell) {
		g := c.pbftGroup(pbft.Config{}, noResult)
		s.checkRecovery(c, g.primary(), g.propose(s.size))
	})
}

func TestPBFTSaysWhyItReplacesASlowPrimary(t *testing.T) {
	s := slowUplink{rtt: 10 * ms, callers: 1, size: 200_000, mbit: 1.3}
	onCell(t, link{s.rtt, 100}, s.size, func(c *cell) {
		g := c.pbftGroup(pbft.Config{}, noResult)
		slow := g.primary()
		warnings := func() (count int) {
			for _, n := range g.nodes {
				count += strings.Count(n.Status().Warning, fmt.Sprintf("%q was too slow as primary", slow))
			}
			return count
		}
		s.checkRecovery(c, slow, g.propose(s.size))
		require.NotEqual(c.t, slow, g.primary())
		require.GreaterOrEqual(c.t, warnings(), 2)
		c.end()
		pause(30 * time.Second)
		require.Zero(c.t, warnings())
	})
}

// Unlike pbft, raft does not hand over by itself, even if each command takes seconds. On the
// narrowest of these links, a late heartbeat can still cause an election.
// So the callers wait for 15 s: docs/known-faults.md#slow-leader
func TestDrawnSlowLeaderServesCallersThatWait(t *testing.T) {
	for _, seed := range sparseSeeds(t) {
		s := drawSlowUplink(seed, 2)
		s.run(t, seed, func(c *cell) {
			session := must(c.raftGroup(raft.Config{StateMachine: fixedResult{}}).nodes[1].NewSession(c.ctx))
			command := func(ctx context.Context) error { return errOf(session.Propose(ctx, make([]byte, s.size))) }
			c.slowDown("a", s.mbit)
			for range s.callers {
				c.watch(time.Second, func() {
					if err := within(15*time.Second, command); err != nil {
						c.fault("failed", err.Error())
					}
				})
			}
			pause(20 * time.Second)
		})
	}
}

// The cluster recovers only after an operator has moved the leadership.
// See docs/known-faults.md#slow-leader
func TestDrawnSlowLeader(t *testing.T) {
	for _, seed := range sparseSeeds(t) {
		s := drawSlowUplink(seed, 2)
		s.callers *= 5 // so that a round outlasts the timeout of a forwarded command
		s.run(t, seed, func(c *cell) {
			g := c.raftGroup(raft.Config{StateMachine: fixedResult{}})
			c.running.Go(func() {
				pause(beforeSlowing + 30*time.Second)
				moveLateLeader(c, g.nodes[0])
			})
			s.checkRecovery(c, "a", propose(g.nodes[1], s.size))
			status := g.nodes[1].Status()
			c.t.Logf("the leader is %q, and BehindReason is %q", status.Leader, status.BehindReason)
		})
	}
}

// moveLateLeader follows the runbook, unless an election has already replaced the leader.
func moveLateLeader(c *cell, leader *raft.Node) {
	status := leader.Status()
	if status.Role != raft.Leader {
		return
	}
	if !strings.Contains(status.BehindReason, "bandwidth") {
		c.fault("silent", "BehindReason is "+status.BehindReason)
	}
	transfer := func(ctx context.Context) error { return leader.TransferLeadership(ctx, "b") }
	if err := within(30*time.Second, transfer); err != nil {
		c.fault("failed transfer", err.Error())
	}
}

// Workers drain a backlog. When their windows have grown, the uplink of the broker slows down, and
// more responses wait than its transport has memory for.
func TestDrawnSlowBroker(t *testing.T) {
	for _, seed := range sparseSeeds(t) {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		workers := 4 + random.IntN(3)
		rtt := time.Duration(drawBetween(random, 70, 200)) * ms
		mbit := math.Round(drawBetween(random, 8, 16))
		t.Run(fmt.Sprintf("seed=%d,%dworkers,%v,%vMbit", seed, workers, rtt, mbit), func(t *testing.T) {
			onCell(t, link{rtt, 1000}, 1e6, func(c *cell) { drainSlowBroker(c, workers, mbit) })
		})
	}
}

func drainSlowBroker(c *cell, workers int, mbit float64) {
	count := 16 * workers
	c.maxMemory = 64 << 20
	c.backlog(count)
	var handled atomic.Int64
	handle := func(ctx context.Context, m pubsub.Message) error {
		pause(time.Duration(m.Offset*7919%20_000) * ms)
		if errors.Is(context.Cause(ctx), pubsub.ErrLeaseLost) {
			c.fault("lost lease", fmt.Sprint(m.Offset))
		}
		handled.Add(1)
		return nil
	}
	for i := range workers {
		client := must(pubsub.Connect(c.join(fmt.Sprint("worker", i)), "broker"))
		c.running.Go(func() { _ = client.Consume(c.ctx, "t", pubsub.Group{Name: "g", Concurrent: 32}, handle) })
	}
	timeUntil(func() bool { return c.bytes.Load() > int64(7*workers*c.size) })
	c.slowDown("broker", mbit)
	took := timeUntil(func() bool { return handled.Load() >= int64(count) })
	require.Less(c.t, took, link{mbit: mbit}.transferTime(count*c.size)+30*time.Second)
}

// sparseSeeds returns as many seeds as one protocol gets in TestDrawnCells, and one by default.
func sparseSeeds(t *testing.T) []int {
	list := seeds(t, 1)
	return list[:(len(list)+len(protocols)-1)/len(protocols)]
}
