package pbft

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func (c *cluster) proposeWithin(limit time.Duration, command string) error {
	_, err := c.ann.Propose(c.within(limit), []byte(command))
	return err
}

func delayedBy(delay time.Duration) sim.Config {
	return sim.Config{Faults: sim.Faults{Delay: sim.Constant(delay)}}
}

// A command takes 750 ms, so its deadline leaves no time for a renewal before it.
func TestClientRecoversAfterOneTimeout(t *testing.T) {
	simulate(t, setup{network: delayedBy(150 * time.Millisecond)}, func(c *cluster) {
		call := func() error {
			c.pass(2 * time.Second)
			return c.proposeWithin(time.Second, "x")
		}
		c.propose(1, "x")
		c.NoError(call())
		c.Partition(c.names, []string{"ann"})
		c.ErrorIs(call(), ErrUncertain)
		c.Heal()
		c.ErrorIs(call(), ErrUncertain, "this call renews the session first")
		for range 3 {
			c.NoError(call())
		}
	})
}

// The client does not send the other commands, so their callers know that they were not applied.
func TestOutageLeavesFewCommandsUncertain(t *testing.T) {
	for _, test := range []struct {
		name      string
		idle      time.Duration // before the last command that the members get
		uncertain int
	}{
		{"after a command", 0, 1},
		{"after a renewal", 2 * renewAfter, 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, setup{network: delayedBy(10 * time.Millisecond)}, func(c *cluster) {
				c.propose(1, "x")
				c.pass(test.idle)
				outage := time.AfterFunc(55*time.Millisecond, func() { c.Partition(c.names, []string{"ann"}) })
				defer outage.Stop()
				uncertain := 0
				for range 10 {
					if errors.Is(c.proposeWithin(200*time.Millisecond, "x"), ErrUncertain) {
						uncertain++
					}
				}
				c.Equal(test.uncertain, uncertain)
			})
		})
	}
}

// A slowText needs 10 ms for each command.
type slowText struct{ text }

func (x *slowText) Apply(commands []raft.Command) error {
	time.Sleep(time.Duration(len(commands)) * 10 * time.Millisecond)
	return x.text.Apply(commands)
}

// The group can apply 100 commands a second, and a shared client gets 400 a second for two seconds.
// The client sends no more commands until the group has applied those that its callers have given up.
func TestBurstLeavesOneAbandonedRequest(t *testing.T) {
	s := setup{network: delayedBy(80 * time.Millisecond), configure: func(_ string, config *Config) {
		config.StateMachine, config.Timeout = new(slowText), 10*time.Second
	}}
	simulate(t, s, func(c *cluster) {
		var uncertain atomic.Int64
		var callers sync.WaitGroup
		for range 800 {
			callers.Go(func() {
				if errors.Is(c.proposeWithin(time.Second, "x"), ErrUncertain) {
					uncertain.Add(1)
				}
			})
			c.pass(2500 * time.Microsecond)
		}
		ended := time.Now()
		for c.proposeWithin(time.Second, "x") != nil {
			c.Less(time.Since(ended), 4500*time.Millisecond, "no call has succeeded since the burst")
		}
		callers.Wait()
		c.LessOrEqual(uncertain.Load(), int64(400))
	})
}

// The deadlines are near the time of a command, and the network loses messages.
func TestAbandonedCommandNeverFollowsALaterOne(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		faults := sim.Faults{Delay: sim.Exponential(10*time.Millisecond, 40*time.Millisecond), Drop: 0.02}
		simulate(t, setup{network: sim.Config{Seed: seed, Faults: faults}}, func(c *cluster) {
			random, outcomes := c.Rand("deadlines"), make([]error, 40)
			for i := range outcomes {
				outcomes[i] = c.proposeWithin(time.Duration(1+random.IntN(600))*time.Millisecond, string(rune(i)))
			}
			answer, err := c.ann.Query(c.within(time.Minute), nil)
			c.NoError(err)
			c.True(slices.IsSorted(answer), "%v", answer)
			c.Equal(answer, slices.Compact(slices.Clone(answer)), "a command was applied twice")
			for i, err := range outcomes {
				if !errors.Is(err, ErrUncertain) {
					c.Equal(err == nil, slices.Contains(answer, byte(i)), "command %d: %v", i, err)
				}
			}
		})
	})
}
