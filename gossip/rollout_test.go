package gossip_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport/sim"
)

// TestUnevenDeployment runs Clusters over near and far links through the ordinary events of a
// deployment. After each event all views must be right within a stated time. In half of the
// seeds a value changes all the while. The others are quiet, because news hides a lack of repair.
func TestUnevenDeployment(t *testing.T) {
	sim.Seeds(t, 6, func(t *testing.T, seed uint64) {
		deploy(t, sim.Config{Seed: seed, Uneven: &sim.Uneven{}}, func(_ *testing.T, d *deployment) {
			random := d.Rand("events")
			d.config.Seeds = []string{"a", "b", "c"}[:1+random.IntN(3)]
			d.start(d.config.Seeds...)
			d.start("writer")
			for range random.IntN(3) * random.IntN(5) {
				d.startNew()
			}
			if writer := d.pods["writer"]; seed%2 == 0 {
				go func() {
					for writer.Set("time", d.Elapsed().String()) == nil {
						time.Sleep(2003 * time.Millisecond)
					}
				}()
			}
			d.await(20*time.Second, "the start", d.running(), true)
			events := []func(*rand.Rand){d.crashOne, d.restartSeeds, d.rollOut, d.split, d.missRollout}
			for range 3 {
				time.Sleep(time.Duration(random.Int64N(int64(15 * time.Second))))
				events[random.IntN(len(events))](random)
			}
		})
	})
}

func (d *deployment) replaceable() []string { return d.running("a", "b", "c", "writer") }

func (d *deployment) crashOne(random *rand.Rand) {
	name := d.running("writer")[random.IntN(len(d.pods)-1)]
	quorum := 2*(len(d.pods)-1) > d.settle()
	d.kill(name)
	d.await(12*time.Second, "a crash", d.running(), quorum)
	d.start(name)
	d.await(45*time.Second, "a restart", d.running(), true)
}

// settle waits until no failed member counts any more, and returns the size.
func (d *deployment) settle() int {
	start := time.Now()
	for _, name := range d.running() {
		for d.pods[name].Status().Size != len(d.pods) {
			require.Less(d.T(), time.Since(start), 45*time.Second, "the size on %s", name)
			time.Sleep(time.Second)
		}
	}
	return len(d.pods)
}

func (d *deployment) restartSeeds(random *rand.Rand) {
	d.kill(d.config.Seeds...)
	time.Sleep(time.Duration(random.Int64N(int64(3 * time.Second))))
	d.start(d.config.Seeds...)
	d.await(45*time.Second, "a restart of all seeds", d.running(), true)
}

func (d *deployment) rollOut(random *rand.Rand) {
	leave := random.IntN(2) == 0
	for range 6 {
		require.NoError(d.T(), d.pods[d.startNew()].Ready(d.T().Context()))
		time.Sleep(2 * time.Second)
		old := d.replaceable()[0]
		if leave {
			require.NoError(d.T(), d.pods[old].Leave(d.T().Context()))
		}
		d.kill(old)
		d.await(12*time.Second, "a step of a rollout", d.running(), true)
	}
}

func (d *deployment) split(random *rand.Rand) {
	if d.settle() < 5 {
		return
	}
	all := d.running()
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	larger := d.running(all[:(len(all)-1)/2]...)
	smaller := d.running(larger...)
	d.Partition(smaller, larger)
	d.await(30*time.Second, "a partition", larger, true)
	d.await(30*time.Second, "a partition", smaller, false)
	time.Sleep(40 * time.Second)
	d.await(0, "a long partition", smaller, false)
	d.Heal()
	d.await(30*time.Second, "the end of a partition", d.running(), true)
}

// missRollout cuts off one pod while all others are replaced.
func (d *deployment) missRollout(*rand.Rand) {
	if d.settle() < 4 {
		return
	}
	cutOff := func() {
		d.Partition([]string{"writer"}, d.running("writer"))
		d.await(45*time.Second, "a step of a rollout without the writer", d.running("writer"), true)
	}
	cutOff()
	gone := d.replaceable()
	for _, old := range gone {
		d.startNew()
		cutOff()
		d.kill(old)
		cutOff()
	}
	for _, seed := range d.config.Seeds {
		d.kill(seed)
		d.start(seed)
		cutOff()
	}
	time.Sleep(5 * time.Second)
	events := d.pods["a"].Events(d.T().Context())
	go func() {
		for e := range events {
			if e.Kind == gossip.Joined && slices.Contains(gone, e.Member.Name) {
				d.T().Errorf("%s has joined after its end", e.Member.Name)
			}
		}
	}()
	d.Heal()
	d.await(45*time.Second, "the return of the writer", d.running(), true)
}

func TestAnswersCountThatTakeSeveralRounds(t *testing.T) {
	for _, roundTrip := range []time.Duration{120 * time.Millisecond, 600 * time.Millisecond, 1500 * time.Millisecond} {
		deploy(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(roundTrip / 2)}}, func(t *testing.T, d *deployment) {
			d.start("a", "b", "c")
			time.Sleep(20 * time.Second)
			d.Partition([]string{"a", "b"}, []string{"c"})
			d.await(10*time.Second, "a failure", d.running("c"), true)
			d.Heal()
			d.await(15*time.Second, "the return", d.running(), true)
			require.Zero(t, d.pods["a"].Status().Refutations)
		})
	}
}

func TestResetQuorumAfterMostMembersAreGone(t *testing.T) {
	deploy(t, sim.Config{}, func(t *testing.T, d *deployment) {
		d.start("a", "b", "c", "d", "e")
		time.Sleep(10 * time.Second)
		d.kill("c", "d", "e")
		time.Sleep(time.Minute)
		d.kill("a")
		d.start("a")
		time.Sleep(time.Minute)
		d.await(0, "a restart of the only seed", d.running(), false)
		require.Equal(t, 5, d.pods["a"].Status().Size)
		d.pods["a"].ResetQuorum()
		d.await(15*time.Second, "the reset", d.running(), true)
	})
}

func TestSmallerSideHasNoQuorumAfterItForgetsTheOther(t *testing.T) {
	for _, smaller := range [][]string{{"a", "b"}, {"d", "e"}} { // with and without the seed
		deploy(t, sim.Config{}, func(_ *testing.T, d *deployment) {
			d.config.ForgetAfter = 100 * time.Second
			d.start("a", "b", "c", "d", "e")
			time.Sleep(10 * time.Second)
			d.Partition(smaller, d.running(smaller...))
			time.Sleep(150 * time.Second)
			d.await(0, "a long partition", smaller, false)
			d.await(0, "a long partition", d.running(smaller...), true)
			d.Heal()
			d.await(30*time.Second, "the end of the partition", d.running(), true)
			d.settle()
		})
	}
}

func TestQuorumOfThreeSurvivesARolloutThatStopsFirst(t *testing.T) {
	for _, gap := range []time.Duration{0, 6 * time.Second} {
		deploy(t, sim.Config{}, func(_ *testing.T, d *deployment) {
			d.start("a")
			pods := []string{d.startNew(), d.startNew()}
			for i := range 6 {
				time.Sleep(12*time.Second - gap)
				d.await(0, "a step of the rollout", d.running(), true)
				d.kill(pods[i])
				time.Sleep(gap)
				pods = append(pods, d.startNew())
			}
			d.settle()
		})
	}
}

// Each new member joins before the crash of the old one is detected.
func TestQuorumOfTwoSurvivesARolloutWithoutLeave(t *testing.T) {
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			t := w.T()
			startMembers(w, "a", "b")
			time.Sleep(time.Minute)
			replace := func(old, seed, name string) *gossip.Cluster {
				w.Crash(old)
				return join(t, w.Join(name), func(c *gossip.Config) { c.Seeds = []string{seed, name} })
			}
			c := replace("a", "b", "c")
			time.Sleep(time.Duration(5+seed%3*10) * time.Second)
			d := replace("b", "c", "d")
			time.Sleep(time.Minute)
			require.NoError(t, c.CheckReady(t.Context()))
			require.NoError(t, d.CheckReady(t.Context()))
		})
	})
}

func TestJoinDuringDetectionGivesTheSmallerSideNoQuorum(t *testing.T) {
	for delay := range 8 {
		deploy(t, sim.Config{}, func(_ *testing.T, d *deployment) {
			d.start("a", "b", "c", "d", "e")
			time.Sleep(10 * time.Second)
			smaller := []string{"a", "b", "new"}
			d.Partition(smaller, d.running(smaller...))
			time.Sleep(time.Duration(delay) * time.Second)
			d.start("new")
			time.Sleep(50 * time.Second)
			d.await(0, fmt.Sprint("a join in second ", delay), smaller, false)
		})
	}
}

func TestSeedsWaitForMinMembers(t *testing.T) {
	deploy(t, sim.Config{}, func(t *testing.T, d *deployment) {
		d.config = gossip.Config{Seeds: []string{"a", "b"}, MinMembers: 3}
		d.start("a", "b")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.ErrorContains(t, d.pods["a"].Ready(ctx), "sees 2 members, and Config.MinMembers is 3")
		require.False(t, d.pods["a"].HasQuorum())
		d.start("c")
		require.NoError(t, d.pods["a"].Ready(t.Context()))
		require.True(t, d.pods["a"].HasQuorum())
	})
}

// In a large cluster a census is a sample, which can show a majority by chance. Members that are
// younger than the time for which a failed member counts must not rely on it.
func TestSmallerSideOfAYoungClusterGetsNoQuorum(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			const size, smaller = 32, 15
			var names []string
			var members []*gossip.Cluster
			for i := range size {
				names = append(names, fmt.Sprint("n", i))
				members = append(members, join(w.T(), w.Join(names[i]), func(c *gossip.Config) { c.Seeds = names[:1] }))
			}
			time.Sleep(5 * time.Second)
			w.Partition(names[:smaller], names[smaller:])
			time.Sleep(25 * time.Second)
			for i, member := range members {
				require.Equal(w.T(), i >= smaller, member.HasQuorum(), "%s sees %+v", names[i], member.Status())
			}
		})
	})
}

func TestNodeThatJoinsThroughOneThatHasLeftDoesNotCountIt(t *testing.T) {
	deploy(t, sim.Config{}, func(t *testing.T, d *deployment) {
		d.discover()
		d.start("old")
		time.Sleep(15 * time.Second)
		require.NoError(t, d.pods["old"].Leave(t.Context()))
		time.Sleep(2 * time.Second)
		d.start("new")
		time.Sleep(2 * time.Second)
		require.NoError(t, d.pods["new"].CheckReady(t.Context()))
	})
}

func TestNodeThatHasLeftStillCountsTheOtherSide(t *testing.T) {
	deploy(t, sim.Config{}, func(t *testing.T, d *deployment) {
		d.start("a", "b", "c", "d", "e")
		time.Sleep(10 * time.Second)
		d.Partition([]string{"a", "b", "new"}, []string{"c", "d", "e"})
		time.Sleep(20 * time.Second)
		require.NoError(t, d.pods["b"].Leave(t.Context()))
		require.NoError(t, d.pods["a"].Leave(t.Context()))
		time.Sleep(40 * time.Second)
		d.start("new")
		time.Sleep(5 * time.Second)
		require.ErrorContains(t, d.pods["new"].CheckReady(t.Context()), "sees 1 of 4 members")
	})
}
