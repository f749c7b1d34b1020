package lease

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// Each of these tests is a mistake that lock services or their users have made.

var background = context.Background()

func TestWriteAfterAPauseIsFenced(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		var guard Guard
		paused, next := w.connect("paused"), w.connect("next")
		first := w.acquire(paused, "x")
		require.NoError(t, guard.Check(first.Token()))
		w.Pause("paused") // between a check of the context and a write
		second := w.acquire(next, "x")
		require.NoError(t, guard.Check(second.Token()))
		require.ErrorIs(t, guard.Check(first.Token()), ErrFenced)
		require.NoError(t, guard.Check(second.Token()))
		w.Resume("paused")
		require.ErrorIs(t, context.Cause(first.Context()), ErrLost)
	})
}

func TestLeaseIsReleasedAfterTheWorkHasEnded(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l, next := w.connect("l"), w.connect("next")
		ctx, cancel := context.WithCancel(background)
		working, done := make(chan struct{}), make(chan error)
		var ended atomic.Bool
		go func() {
			done <- l.Lead(ctx, "x", func(ctx context.Context, _ Token) error {
				close(working)
				<-ctx.Done()
				time.Sleep(5 * testTTL) // the work ignores the end of its context
				ended.Store(true)
				return errors.New("interrupted")
			})
		}()
		<-working
		cancel()
		held := w.acquire(next, "x")
		require.True(t, ended.Load())
		require.EqualError(t, <-done, "interrupted")
		held.Release()
	})
}

// The holder has the slowest clock that is allowed, and a slow connection.
func TestPartitionedHolderStopsBeforeItsSuccessorStarts(t *testing.T) {
	sim.Seeds(t, 5, func(t *testing.T, seed uint64) {
		simulate(t, sim.Config{Seed: seed}, func(t *testing.T, w *world) {
			old, next := w.connect("old"), w.connect("next")
			old.now = clockAtSpeed(8.0/9, old.now)
			for _, node := range group {
				w.Link("old", node).Set(sim.Faults{Delay: sim.Constant(testTTL / 25)})
				w.Link(node, "old").Set(sim.Faults{Delay: sim.Constant(testTTL / 25)})
			}
			first := w.acquire(old, "x")
			time.Sleep(time.Duration(w.Rand("pause").Int64N(int64(testTTL))))
			w.Partition([]string{"old"}, append([]string{"next"}, group...))
			cut := time.Now()
			second := w.acquire(next, "x")
			require.ErrorIs(t, context.Cause(first.Context()), ErrLost)
			require.Less(t, time.Since(cut), testTTL+testTTL/10)
			require.Greater(t, second.Token(), first.Token())
			first.Release() // returns, although the group does not answer
			require.NoError(t, second.Context().Err())
		})
	})
}

func TestNewLeaderOfTheGroupLosesNoLease(t *testing.T) {
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
		simulate(t, sim.Config{Seed: seed}, func(t *testing.T, w *world) {
			l := w.connect("l")
			held := w.acquire(l, "x")
			for i := range 12 {
				old := w.leader()
				if i%2 == 0 {
					w.crash(old)
					time.Sleep(testTTL)
					w.Restart(old, w.start)
				} else {
					w.Partition([]string{old}, append([]string{"l"}, without(old)...))
					time.Sleep(testTTL)
					w.Heal()
				}
				require.NoError(t, held.Context().Err(), "change %d", i)
			}
			_, err := w.of("a").TryAcquire(background, "x")
			require.ErrorIs(t, err, ErrHeld)
		})
	})
}

func TestExpiryOfAnEarlierEpochIsRefused(t *testing.T) {
	s := newState()
	s.apply(1, &command{kind: beginEpoch})
	s.apply(2, &command{kind: openSession, node: "n"})
	s.apply(3, &command{kind: changeRequests, session: 2, batch: 1, operations: []operation{{acquire, 1, "x"}}})
	s.apply(4, &command{kind: beginEpoch})
	require.Zero(t, s.apply(5, &command{kind: expireSessions, epoch: 1, sessions: []uint64{2}}))
	require.Equal(t, Leader{"n", 3}, s.holder("x"))
	require.NotZero(t, s.apply(6, &command{kind: expireSessions, epoch: 4, sessions: []uint64{2}}))
	require.Equal(t, Leader{}, s.holder("x"))
}

// A leader that has been replaced may not know that yet.
func TestDeposedLeaderConfirmsNoRenewal(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		old := w.leader()
		next, third := without(old)[0], without(old)[1]
		l := w.connect("l")
		held := w.acquire(l, "x")
		w.Hold(next, old)
		w.Hold(third, old)
		w.Partition([]string{"l"}, []string{next, third})
		ctx, cancel := context.WithTimeout(background, testTTL/20)
		defer cancel()
		require.Error(t, w.of(old).Node().TransferLeadership(ctx, next))
		require.Equal(t, raft.Leader, w.of(next).Node().Status().Role)
		require.Equal(t, raft.Leader, w.of(old).Node().Status().Role)
		_, _, err := l.ask(ctx, &query{kind: renewSession, session: held.session.id})
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestLateReleaseEndsNoOtherLease(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		old, next := w.connect("old"), w.connect("next")
		first := w.acquire(old, "x")
		w.Partition([]string{"old"}, append([]string{"next"}, group...))
		second := w.acquire(next, "x")
		w.Heal()
		first.Release()
		first.Release()
		_, err := old.TryAcquire(background, "x")
		require.ErrorIs(t, err, ErrHeld)
		require.NoError(t, second.Context().Err())

		second.Release()
		third := w.acquire(old, "x") // by the process that has just released it
		second.Release()
		first.Release()
		_, err = next.TryAcquire(background, "x")
		require.ErrorIs(t, err, ErrHeld)
		third.Release()
	})
}

// A lossyTransport loses the answers to some calls. It also counts the concurrent calls.
type lossyTransport struct {
	transport.Transport
	lose  atomic.Int32 // how many answers to lose
	lost  atomic.Int32
	calls atomic.Int32
	most  atomic.Int32 // the highest number of concurrent calls
}

func (l *lossyTransport) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	l.most.Store(max(l.most.Load(), l.calls.Add(1)))
	defer l.calls.Add(-1)
	response, err := l.Transport.Call(ctx, to, service, request)
	if err == nil && l.lose.Add(-1) >= 0 {
		l.lost.Add(1)
		return nil, transport.ErrUnreachable
	}
	return response, err
}

func TestAcquireWithLostAnswersGetsOneLease(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		var lossy *lossyTransport
		w.wrap = func(_ string, t transport.Transport) transport.Transport {
			lossy = &lossyTransport{Transport: t}
			return lossy
		}
		l := w.connect("l")
		w.acquire(l, "other").Release()
		lossy.lose.Store(4)
		held := w.acquire(l, "x")
		require.NotZero(t, lossy.lost.Load())
		held.Release()
		next, err := w.of("a").TryAcquire(background, "x")
		require.NoError(t, err, "the lease was granted twice")
		next.Release()
	})
}

// An attempt whose answer was lost can reach the log after the lease has been released.
func TestLateAttemptGetsNoLease(t *testing.T) {
	s := newState()
	s.apply(1, &command{kind: openSession, node: "n"})
	acquireX := command{kind: changeRequests, session: 1, batch: 1, operations: []operation{{acquire, 1, "x"}}}
	s.apply(2, &acquireX)
	s.apply(3, &command{kind: changeRequests, session: 1, batch: 2, operations: []operation{{release, 1, ""}}})
	s.apply(4, &acquireX)
	require.Equal(t, Leader{}, s.holder("x"))
}

func TestWaiterWhoseSessionHasExpiredIsToldAtOnce(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		holder, waiter := w.connect("holder"), w.connect("waiter")
		held := w.acquire(holder, "x")
		acquired := make(chan *Lease)
		go func() { acquired <- w.acquire(waiter, "x") }()
		time.Sleep(testTTL)
		w.Partition([]string{"waiter"}, append([]string{"holder"}, group...))
		time.Sleep(3 * testTTL)
		w.Heal()
		time.Sleep(time.Second) // it has to ask again, because it has lost its place
		held.Release()
		released := time.Now()
		(<-acquired).Release()
		require.Less(t, time.Since(released), 100*time.Millisecond)
	})
}

func TestCancelledWaiterGetsNoLease(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		holder, waiter, next := w.connect("holder"), w.connect("waiter"), w.connect("next")
		held := w.acquire(holder, "x")
		ctx, cancel := context.WithTimeout(background, time.Second)
		defer cancel()
		_, err := waiter.Acquire(ctx, "x")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		acquired := make(chan *Lease)
		go func() { acquired <- w.acquire(next, "x") }()
		time.Sleep(time.Second)
		held.Release()
		released := time.Now()
		(<-acquired).Release()
		require.Less(t, time.Since(released), 100*time.Millisecond)
	})
}

// A suspended machine stops its monotonic clock, but not the wall clock.
func TestSuspendedMachineLosesItsLeases(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l := w.connect("l")
		var suspended atomic.Int64
		now := l.now
		l.now = func() moment {
			m := now()
			m.monotonic -= time.Duration(suspended.Load())
			return m
		}
		held := w.acquire(l, "x")
		w.Partition([]string{"l"}, group)
		suspended.Store(int64(testTTL))
		time.Sleep(testTTL)
		require.ErrorIs(t, context.Cause(held.Context()), ErrLost)
	})
}

func TestLeaderThatFailsAtOnceLetsOthersHaveTheirTurn(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		ctx, cancel := context.WithCancel(background)
		var fails, works atomic.Int32
		for i := range 3 {
			l := w.connect(fmt.Sprint("failing", i))
			go func() {
				for ctx.Err() == nil {
					_ = l.Lead(ctx, "x", func(context.Context, Token) error { fails.Add(1); return errors.New("no disk") })
				}
			}()
		}
		time.Sleep(time.Second)
		good := w.connect("good")
		before := fails.Load()
		for range 10 {
			require.NoError(t, good.Lead(ctx, "x", func(context.Context, Token) error { works.Add(1); return nil }))
		}
		require.LessOrEqual(t, fails.Load()-before, int32(45), "the others had more than their turns")
		cancel()
	})
}

// A transport limits the concurrent calls. If waiting requests used them up, the leases could
// not be renewed.
func TestThousandWaitersNeedFewCalls(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		var counting *lossyTransport
		w.wrap = func(_ string, t transport.Transport) transport.Transport {
			counting = &lossyTransport{Transport: t}
			return counting
		}
		l := w.connect("l")
		held := w.acquire(l, "x")
		counting.most.Store(0)
		var waiters sync.WaitGroup
		for range 1000 {
			waiters.Go(func() { w.acquire(l, "x").Release() })
		}
		time.Sleep(2 * testTTL)
		require.NoError(t, held.Context().Err())
		held.Release()
		waiters.Wait()
		require.LessOrEqual(t, counting.most.Load(), int32(3))
	})
}

func TestThousandIdleLeasesWriteNothing(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l := w.connect("l")
		var all []*Lease
		for i := range 1000 {
			all = append(all, w.acquire(l, fmt.Sprint("lease-", i)))
		}
		before := w.of("a").Node().Status().Last
		time.Sleep(20 * testTTL)
		require.Equal(t, before, w.of("a").Node().Status().Last)
		for _, held := range all {
			require.NoError(t, held.Context().Err())
		}
	})
}
