package raft_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A progressRun is one seed of TestProgressUnderLoad.
type progressRun struct {
	*loadedGroup
	random  *rand.Rand
	catchUp time.Duration // the time in which every node has to catch up
	added   int
}

// slowestLink is the lowest bandwidth that sim.Uneven draws, in bytes a second.
const slowestLink = 250_000

// TestProgressUnderLoad runs real nodes on an uneven network, with slow disks and state machines.
// A client reads and writes all the time. After each event, every node has to catch up within 20
// election timeouts, plus twice the time to copy and restore a snapshot.
func TestProgressUnderLoad(t *testing.T) {
	sim.Seeds(t, 4, func(t *testing.T, seed uint64) {
		runLoaded(t, sim.Config{Seed: seed, Uneven: &sim.Uneven{}}, func(t *testing.T, g *loadedGroup) {
			r := &progressRun{loadedGroup: g, random: g.Rand("events")}
			r.drawGroup()
			g.startGroup()
			g.repeat(r.duration(70*time.Millisecond, 140*time.Millisecond), 1<<r.random.IntN(13), g.client.Propose)
			g.repeat(r.duration(60*time.Millisecond, 400*time.Millisecond), 0, g.client.Query)
			events := []func(string){r.outage, r.lostDisk, r.rollingRestart, r.hang, r.freeze, r.replace}
			for range 2 {
				g.requireWrites(10 * g.config.Election)
				time.Sleep(r.duration(time.Second, 3*time.Second))
				victim := g.running()[r.random.IntN(len(g.nodes))]
				if r.random.IntN(3) == 0 {
					victim = g.leader()
				}
				event := r.random.IntN(len(events))
				t.Logf("%v: event %d on %s; %s leads", g.Elapsed(), event, victim, g.leader())
				events[event](victim)
				g.eventually(r.catchUp, "all nodes catch up", func() bool {
					return !slices.ContainsFunc(g.running(), func(name string) bool { return !g.keepsUp(name) })
				})
			}
		})
	})
}

// duration draws each order of magnitude equally often.
func (r *progressRun) duration(low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), r.random.Float64()))
}

func (r *progressRun) drawGroup() {
	switch r.random.IntN(6) {
	case 0:
		r.config.Voters = abcde
	case 1:
		r.config.Learners = []string{"d"}
	}
	r.config.Election = 1500 * time.Millisecond // more than twice the longest round trip
	r.config.Heartbeat = 150 * time.Millisecond
	r.config.SnapshotEntries, r.config.KeepEntries = 20<<r.random.IntN(6), 10
	restore, size := r.duration(200*time.Millisecond, 30*time.Second), 1<<(10+r.random.IntN(10))
	r.configure = func(_ string, s *slowNode) {
		s.save.takes = r.duration(100*time.Microsecond, 200*time.Millisecond)
		s.apply.takes = r.duration(100*time.Microsecond, 200*time.Millisecond)
		s.restore.takes, s.size = restore, size
	}
	r.catchUp = 20*r.config.Election + 2*(restore+time.Duration(size)*time.Second/slowestLink)
}

// requireReady checks that a node keeps up as soon as it is ready.
func (r *progressRun) requireReady(name string) {
	require.NoError(r.t, r.nodes[name].node.Ready(r.within(r.catchUp)))
	require.True(r.t, r.keepsUp(name), "%s is ready, but behind", name)
}

func (r *progressRun) outage(name string) {
	r.crash(name)
	r.requireWrites(10 * r.config.Election)
	time.Sleep(r.duration(5*time.Second, 45*time.Second))
	if r.Rand("burst", name).IntN(2) == 0 {
		r.burst()
	}
	r.start(name)
	r.requireReady(name)
}

// burst sends enough single commands to fill the leader's window for a follower that is down. That window
// grows with the round trip, so the usual load does not fill it for a far follower.
func (r *progressRun) burst() {
	leader := r.nodes[r.leader()].node
	for range 2500 {
		r.callers.Go(func() { _, _ = leader.Propose(r.ctx, nil) }) // only the messages matter
		time.Sleep(4 * time.Millisecond)
	}
}

// lostDisk starts a node with an empty disk. Its Restore hangs at first.
func (r *progressRun) lostDisk(name string) {
	r.crash(name)
	r.disks[name] = raft.NewMemoryStorage()
	s := r.start(name)
	s.restore.hangs.Store(true)
	r.eventually(r.catchUp, "the node catches up or says why not", func() bool {
		return r.keepsUp(name) || s.node.Status().BehindReason != ""
	})
	s.restore.hangs.Store(false)
	r.requireReady(name)
}

func (r *progressRun) rollingRestart(name string) {
	began := r.Elapsed()
	r.eventually(r.catchUp, "the node may stop", func() bool {
		health, err := r.nodes[name].node.Health(r.ctx)
		return err == nil && health.CanStop(name) == nil
	})
	r.shutDown(name)
	r.start(name)
	r.requireReady(name)
	r.requireWrites(4 * r.config.Election)
	r.requireNoFailureSince(began)
}

func (r *progressRun) hang(name string) {
	s := r.nodes[name]
	work, reason := &s.save, "storage"
	if r.random.IntN(2) == 0 {
		work, reason = &s.apply, "state machine"
	}
	work.hangs.Store(true)
	time.Sleep(8 * r.config.Election)
	require.Contains(r.t, s.node.Status().BehindReason, reason)
	require.NotEqual(r.t, name, r.leader())
	r.requireWrites(4 * r.config.Election)
	work.hangs.Store(false)
}

func (r *progressRun) freeze(name string) {
	r.Pause(name)
	r.requireWrites(10 * r.config.Election)
	r.eventually(10*r.config.Election, "the node says why it is behind", func() bool {
		status := r.nodes[name].node.Status()
		return status.BehindReason != "" || status.NoLeaderReason != ""
	})
	r.Resume(name)
}

// replace replaces a node by one with a new name. The old one crashes before, or stops afterwards.
func (r *progressRun) replace(old string) {
	r.added++
	name, crashes := fmt.Sprint("new", r.added), r.random.IntN(2) == 0
	other := slices.DeleteFunc(r.running(), func(name string) bool { return name == old })[0]
	m := r.nodes[other].node.Status().Membership
	for _, names := range [][]string{m.Voters, m.Learners} {
		if i := slices.Index(names, old); i >= 0 {
			names[i] = name
		}
	}
	if crashes {
		r.crash(old)
	}
	r.start(name)
	if node, ctx := r.nodes[other].node, r.within(r.catchUp); m.IsVoter(name) && r.random.IntN(2) == 0 {
		require.NoError(r.t, node.AddVoter(ctx, name))
		require.NoError(r.t, node.Remove(ctx, old))
	} else {
		require.NoError(r.t, node.Reconfigure(ctx, m))
	}
	if !crashes {
		r.shutDown(old)
	}
	r.requireReady(name)
}
