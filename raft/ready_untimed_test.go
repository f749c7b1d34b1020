package raft_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/raftguard"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// An untimedHost is the guard of a server that times another group.
type untimedHost struct{ transport.Transport }

var _ raftguard.Host = untimedHost{}

func (h untimedHost) Unguarded() transport.Transport       { return h.Transport }
func (untimedHost) HasLog(string) bool                     { return false }
func (untimedHost) WatchEmptyGroup(string) raftguard.Watch { return raftguard.Watch{} }
func (untimedHost) IsTimed(string) bool                    { return false }

// runUntimedGroup calls f when the node c has passed a probe, and then failed one because of its round trip to
// the leader. Ready has never been called on c.
func runUntimedGroup(t *testing.T, roundTrip time.Duration, f func(t *testing.T, g *busyGroup)) {
	untimed := func(c *raft.Config) { c.Transport = untimedHost{c.Transport} }
	runAdaptedGroup(t, raft.DefaultElection, untimed, func(t *testing.T, g *busyGroup) {
		require.NoError(t, g.probeC())
		g.changeRoundTripOfC(0, roundTrip)
		require.Error(t, g.probeC(), "no late answer has arrived yet")
		time.Sleep(roundTrip)
		f(t, g)
	})
}

func (g *busyGroup) probeC() error { return g.probe(g.nodes["c"].CheckAvailable) }

// changeRoundTripOfC changes the link between a and c in steps, because a jump can look like a crash.
func (g *busyGroup) changeRoundTripOfC(from, to time.Duration) {
	const steps = 10
	for step := range time.Duration(steps) {
		roundTrip := from + (to-from)*(step+1)/steps
		faults := sim.Faults{Delay: sim.Constant(roundTrip / 2)}
		g.Link("a", "c").Set(faults)
		g.Link("c", "a").Set(faults)
		time.Sleep(500 * time.Millisecond)
	}
}

func TestLateAnswersCountInAnUntimedGroup(t *testing.T) {
	for name, c := range map[string]struct {
		roundTrip, pause time.Duration
		probes           int
	}{
		"0.9 s":       {900 * time.Millisecond, 0, 40},
		"2.5 s":       {2500 * time.Millisecond, 0, 40},
		"rare probes": {900 * time.Millisecond, time.Minute, 3},
	} {
		t.Run(name, func(t *testing.T) {
			runUntimedGroup(t, c.roundTrip, func(t *testing.T, g *busyGroup) {
				for range c.probes {
					time.Sleep(c.pause)
					require.NoError(t, g.probeC())
				}
			})
		})
	}
}

func TestAnswerInTimeDoesNotCancelLateAnswers(t *testing.T) {
	runUntimedGroup(t, time.Second, func(t *testing.T, g *busyGroup) {
		g.changeRoundTripOfC(time.Second, 10*time.Millisecond)
		require.NoError(t, g.probeC())
		g.changeRoundTripOfC(10*time.Millisecond, time.Second)
		require.NoError(t, g.probeC())
	})
}

// No probe runs between the fault and the one that must fail.
func TestLateAnswerDoesNotOutliveAFault(t *testing.T) {
	for name, fault := range map[string]func(g *busyGroup){
		"cut link":             func(g *busyGroup) { g.Cut("a", "c"); g.Cut("c", "a") },
		"the node is mute":     func(g *busyGroup) { g.Cut("c", "a") },
		"link of 4 s":          func(g *busyGroup) { g.changeRoundTripOfC(time.Second, 4*time.Second) },
		"there is no majority": func(g *busyGroup) { g.Crash("b"); g.Cut("c", "a") },
		"the state machine hangs": func(g *busyGroup) {
			release := g.machines["c"].block()
			g.clients.Go(func() { <-g.ctx.Done(); release() })
			g.load(1, time.Second)
			time.Sleep(5 * time.Second) // until then, the node is only busy
		},
	} {
		t.Run(name, func(t *testing.T) {
			runUntimedGroup(t, time.Second, func(t *testing.T, g *busyGroup) {
				require.NoError(t, g.probeC())
				fault(g)
				time.Sleep(6 * time.Second)
				g.failProbes(g.nodes["c"].CheckAvailable, 10, 0)
			})
		})
	}
}

func TestLateAnswersDoNotCountAfterAStart(t *testing.T) {
	runUntimedGroup(t, time.Second, func(t *testing.T, g *busyGroup) {
		g.Crash("c")
		require.NoError(t, g.nodes["c"].Close())
		g.start(g.Restart("c", nil))
		g.failProbes(g.nodes["c"].CheckAvailable, 10, time.Second)
		require.NoError(t, g.nodes["c"].Ready(g.ctx))
		_ = g.probeC() // starts the background checks
		time.Sleep(2 * time.Second)
		require.NoError(t, g.probeC())
	})
}

func TestBackgroundChecksEndAfterTheLastProbe(t *testing.T) {
	runUntimedGroup(t, time.Second, func(t *testing.T, g *busyGroup) {
		requests := func() uint64 { return g.nodes["a"].Stats().Requests }
		first := requests()
		time.Sleep(130 * time.Second)
		last := requests()
		require.InDelta(t, 60, last-first, 5, "one in two election timeouts")
		time.Sleep(time.Minute)
		require.Equal(t, last, requests())
		require.Error(t, g.probeC(), "their result has ended with them")
	})
}

// The simulator fails a test that leaves a goroutine behind.
func TestBackgroundChecksDoNotDelayAStop(t *testing.T) {
	runUntimedGroup(t, 2500*time.Millisecond, func(t *testing.T, g *busyGroup) {
		require.NoError(t, g.probeC())
		began := time.Now()
		require.NoError(t, g.nodes["c"].Shutdown(g.ctx))
		require.Less(t, time.Since(began), 100*time.Millisecond)
		require.ErrorIs(t, g.probeC(), raft.ErrClosed)
	})
}
