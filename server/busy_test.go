package server_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
)

// A delayedCounter calls delay before each command.
type delayedCounter struct {
	counter
	delay func()
}

func (c *delayedCounter) Apply(commands []raft.Command) error {
	for range commands {
		c.delay()
	}
	return c.counter.Apply(commands)
}

// restartWithDelay restarts all nodes with state machines that call delay before each command. All nodes
// then compete for one lease, and the channel gets the name of each holder.
func (s *site) restartWithDelay(delay func(name string)) <-chan string {
	s.newState = func(name string) raft.StateMachine { return &delayedCounter{delay: func() { delay(name) }} }
	s.stopAll()
	holders := make(chan string, 100)
	for _, name := range s.voters {
		s.start(name)
		node := s.servers[name]
		node.Go(func(ctx context.Context) error {
			return node.Leases.Lead(ctx, "job", func(ctx context.Context, _ lease.Token) error {
				holders <- name
				<-ctx.Done()
				return ctx.Err()
			})
		})
	}
	s.requireReady(s.voters...)
	return holders
}

func TestJobKeepsItsLeaseWhileAllNodesAreEquallyBusy(t *testing.T) {
	const applyTime = 250 * time.Millisecond
	for _, lag := range []time.Duration{6 * time.Second, 9 * time.Second} {
		t.Run(lag.String(), func(t *testing.T) {
			simulate(t, 1, []string{"a", "b", "c"}, nil, func(t *testing.T, s *site) {
				holders := s.restartWithDelay(func(string) { time.Sleep(applyTime) })
				<-holders
				end := time.Now().Add(3 * lease.DefaultTTL)
				var callers sync.WaitGroup
				for i := range int(lag / applyTime) {
					time.Sleep(7 * time.Millisecond)
					callers.Go(func() {
						for time.Now().Before(end) {
							_, err := s.servers[s.voters[i%3]].Propose(t.Context(), nil)
							assert.NoError(t, err)
						}
					})
				}
				callers.Wait()
				time.Sleep(lease.DefaultTTL)
				require.Empty(t, holders, "the job has started again")
			})
		})
	}
}

func TestNodeWhoseStateMachineHangsLeavesTheJob(t *testing.T) {
	simulate(t, 1, []string{"a", "b", "c"}, nil, func(t *testing.T, s *site) {
		var hanging atomic.Pointer[string]
		release := make(chan struct{})
		defer close(release)
		holders := s.restartWithDelay(func(name string) {
			if h := hanging.Load(); h != nil && *h == name {
				<-release
			}
		})
		first := <-holders
		hanging.Store(&first)
		_, _ = s.servers[first].Propose(s.within(time.Second), nil) // times out
		time.Sleep(2 * lease.DefaultTTL)
		require.Len(t, holders, 1)
		require.NotEqual(t, first, <-holders)
	})
}
