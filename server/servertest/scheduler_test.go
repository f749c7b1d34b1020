package servertest_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// A scheduler proposes a tick each second while its node leads.
type scheduler struct {
	server *server.Server
	keys   *keySet
	turns  atomic.Int64
}

// startScheduler starts a service that runs task beside its handlers.
func startScheduler(task func(s *scheduler, ctx context.Context) error) func(server.Config) (servertest.Node, error) {
	return withMistake(func(node *servertest.Node, keys *keySet) {
		s := &scheduler{server: node.Server, keys: keys}
		s.server.Go(func(ctx context.Context) error { return task(s, ctx) })
		node.CheckHealed = s.awaitTick
	})
}

func (s *scheduler) tick(ctx context.Context, _ lease.Token) error {
	s.turns.Add(1)
	for wait.Slept(ctx, time.Second) {
		_, _ = s.server.Propose(ctx, []byte("tick")) // the next tick tries again
	}
	return nil
}

func (s *scheduler) ticks() int {
	s.keys.mu.Lock()
	defer s.keys.mu.Unlock()
	return s.keys.counts["tick"]
}

// awaitTick waits for several ticks, because a few may have been on their way.
func (s *scheduler) awaitTick(ctx context.Context) error {
	for before := s.ticks(); s.ticks() < before+3; {
		if !wait.Slept(ctx, time.Second) {
			return errors.New("the scheduler is silent")
		}
	}
	return nil
}

func (s *scheduler) lead(ctx context.Context) error {
	return s.server.Leases.Lead(ctx, "scheduler", s.tick)
}

// leadOnce has the bug of distribworks/dkron#998: the scheduler cannot start again.
func (s *scheduler) leadOnce(ctx context.Context) error {
	return s.server.Leases.Lead(ctx, "scheduler", func(ctx context.Context, token lease.Token) error {
		if s.turns.Load() == 0 {
			return s.tick(ctx, token)
		}
		<-ctx.Done()
		return nil
	})
}

// exitAfterLoss returns a task that ends its node some time after it has lost the lease.
func exitAfterLoss(delay time.Duration) func(*scheduler, context.Context) error {
	return func(s *scheduler, ctx context.Context) error {
		held, err := s.server.Leases.Acquire(ctx, "scheduler")
		if err != nil {
			return err
		}
		defer held.Release()
		_ = s.tick(held.Context(), held.Token()) // always nil
		wait.Slept(ctx, delay)
		return context.Cause(held.Context())
	}
}

// startLeading starts a correct service with a lease for the cluster, one for each node, and a short lock.
func startLeading(config server.Config) (servertest.Node, error) {
	node, err := startScheduler((*scheduler).lead)(config)
	if err != nil {
		return node, err
	}
	leases := node.Server.Leases
	node.Server.Go(func(ctx context.Context) error {
		return leases.Lead(ctx, "scheduler/"+config.Name, func(ctx context.Context, _ lease.Token) error {
			<-ctx.Done()
			return nil
		})
	})
	node.Do = func(ctx context.Context, _ *rand.Rand) error {
		if lock, err := leases.Acquire(ctx, "lock"); err == nil {
			defer lock.Release()
			wait.Slept(lock.Context(), 100*time.Millisecond)
		}
		return nil
	}
	return node, nil
}

func TestSchedulerThatCannotStartAgainIsFound(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
		failure := servertest.Failure(t, seed, startScheduler((*scheduler).leadOnce))
		require.Regexp(t, `has the lease "scheduler" a second time.*\n.*CheckHealed fails on n\d: the scheduler is silent\n.*a second time\?`, failure)
	})
}

// failAfterWarmUp lets a run end with the error "enough" when the load continues after the warm-up.
func failAfterWarmUp(start func(server.Config) (servertest.Node, error)) func(server.Config) (servertest.Node, error) {
	var checked atomic.Bool
	return func(config server.Config) (servertest.Node, error) {
		node, err := start(config)
		check := node.CheckHealed
		node.CheckHealed = func(ctx context.Context) error {
			checked.Store(true)
			return check(ctx)
		}
		node.Do = func(context.Context, *rand.Rand) error {
			if checked.Load() {
				return errors.New("enough")
			}
			return nil
		}
		return node, err
	}
}

func TestProcessGetsALeaseTwice(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		var twice atomic.Bool
		failure := servertest.Failure(t, seed, failAfterWarmUp(startScheduler(func(s *scheduler, ctx context.Context) error {
			return s.server.Leases.Lead(ctx, "scheduler", func(ctx context.Context, token lease.Token) error {
				twice.CompareAndSwap(false, s.turns.Load() > 0)
				return s.tick(ctx, token)
			})
		})))
		require.Regexp(t, `Do fails on n\d: enough`, failure)
		require.True(t, twice.Load(), failure)
	})
}

func TestServiceMayExitWhenItsLeaseIsRevoked(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	for _, delay := range []time.Duration{0, 10 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
				failure := servertest.Failure(t, seed, failAfterWarmUp(startScheduler(exitAfterLoss(delay))))
				require.Regexp(t, `exits: lease: (?s:.*)Do fails on n\d: enough`, failure)
			})
		})
	}
}

func TestCheckHealedIsCalledAtTheEnd(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	var writes, atFirstCall atomic.Int64
	failure := servertest.Failure(t, 1, withMistake(func(node *servertest.Node, _ *keySet) {
		write := node.Write
		node.Write = func(ctx context.Context, key string) error {
			writes.Add(1)
			return write(ctx, key)
		}
		node.CheckHealed = func(ctx context.Context) error {
			atFirstCall.CompareAndSwap(0, writes.Load())
			wait.Slept(ctx, 10*time.Second)
			if writes.Load() > atFirstCall.Load() {
				return errors.New("keys were written since the first call")
			}
			return nil
		}
	}))
	require.Regexp(t, `\n +[2-9]\d\d\.\ds  there has been no fault .* CheckHealed fails on n\d: keys were written`, failure)
}
