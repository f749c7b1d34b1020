package gossip_test

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

var exhaustive = flag.Bool("exhaustive", false, "run all lives of one to three replicas instead of a sample")

// A step is one change of a replicaSet.
type step struct {
	name   string
	do     func(*replicaSet, ending)
	ending ending
	growth int // of the number of replicas
}

func (s step) String() string { return fmt.Sprintf("%s(%s)", s.name, s.ending) }

func allSteps() []step {
	steps := []step{
		{"grow", (*replicaSet).grow, "", 1},
		{"loseOldest", (*replicaSet).loseOldest, crashes, -1},
		{"restart", (*replicaSet).restart, leaves, 0},
		{"restart", (*replicaSet).restart, crashes, 0},
	}
	for _, how := range []ending{leaves, drains, crashes} {
		steps = append(steps,
			step{"shrink", (*replicaSet).shrink, how, -1},
			step{"replaceAll", (*replicaSet).replaceAll, how, 0},
			step{"surge", (*replicaSet).surge, how, 0})
	}
	return steps
}

// sequences returns all sequences of up to n steps that keep one to three replicas.
func sequences(replicas, n int) [][]step {
	all := [][]step{nil}
	for _, first := range allSteps() {
		if next := replicas + first.growth; n > 0 && next >= 1 && next <= 3 {
			for _, rest := range sequences(next, n-1) {
				all = append(all, append([]step{first}, rest...))
			}
		}
	}
	return all
}

// A life is the start of some replicas, and what happens to them afterwards.
type life struct {
	replicas     int
	steps        []step
	seeds        int           // 0 stands for Discover
	pause        time.Duration // before each step
	surviveAlone bool
}

func (l life) String() string {
	return fmt.Sprintf("%d%v,seeds=%d,pause=%v,alone=%v", l.replicas, l.steps, l.seeds, l.pause, l.surviveAlone)
}

// isSimplest selects one life for each step that a single replica can take.
func (l life) isSimplest() bool {
	return l.replicas == 1 && len(l.steps) == 1 && l.seeds == 0 && l.pause < settleTime && l.surviveAlone
}

func allLives() (lives []life) {
	for replicas := 1; replicas <= 3; replicas++ {
		for _, steps := range sequences(replicas, 2) {
			for seeds := range 3 {
				for _, pause := range []time.Duration{time.Second, settleTime} {
					lives = append(lives, life{replicas, steps, seeds, pause, false})
					lives = append(lives, life{replicas, steps, seeds, pause, true})
				}
			}
		}
	}
	return lives
}

// After each life, the views list the running members, and these have a quorum. The only exceptions
// are those of the documentation.
func TestLivesOfFewReplicas(t *testing.T) {
	const stride = 307 // a prime, so that the sample mixes all settings
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		for i, l := range allLives() {
			if *exhaustive || l.isSimplest() || uint64(i)%stride == seed%stride {
				t.Run(l.String(), func(t *testing.T) { deploy(t, sim.Config{Seed: seed}, l.run) })
			}
		}
	})
}

func (l life) run(t *testing.T, d *deployment) {
	d.config.Seeds = []string{"p0", "p1"}[:l.seeds]
	d.config.SurviveAlone = l.surviveAlone
	if l.seeds == 0 {
		d.discover()
	}
	r := &replicaSet{deployment: d, views: map[string]*viewReader{}, draining: map[string]time.Time{}}
	for range l.replicas {
		r.add(r.nextName())
	}
	r.pass(minReadyTime)
	for _, s := range l.steps {
		r.pass(l.pause)
		s.do(r, s.ending)
	}
	r.pass(drainTime + settleTime)
	for _, name := range r.running() {
		if r.pods[name].Status().Joined {
			checkMember(t, r, name)
		} else {
			checkWaitingPod(t, r, name)
		}
	}
}

func checkWaitingPod(t *testing.T, r *replicaSet, name string) {
	require.True(t, r.lacksContact(name), "%s has not joined", name)
	require.Empty(t, r.views[name].last())
	require.False(t, r.pods[name].HasQuorum())
}

func checkMember(t *testing.T, r *replicaSet, name string) {
	cluster, view := r.pods[name], r.views[name].last()
	require.Equal(t, r.joined(), names(cluster), "the members of %s", name)
	promised := r.hasMajority() && !r.replacedTooSoon
	if promised {
		require.NoError(t, cluster.CheckReady(t.Context()), name)
	}
	if promised || len(r.joined()) > 1 || r.config.SurviveAlone {
		require.Equal(t, r.joined(), view, "the view of %s", name)
	}
	if r.lostLast != "" {
		require.False(t, cluster.HasQuorum(), "%s cannot tell the crash from a partition", name)
		require.Equal(t, !r.config.SurviveAlone, slices.Contains(view, r.lostLast), "%s lists %v", name, view)
	}
}
