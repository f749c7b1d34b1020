package lease

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

func doNothing(context.Context, time.Time, Token) error { return nil }

// Over near and far links, with clocks that differ, the nodes of the group restart one after the
// other. Each slot runs exactly once, and a held lease stays.
func TestEverySlotRunsOnceDuringARollout(t *testing.T) {
	const period = 20 * time.Second
	sim.Seeds(t, 4, func(t *testing.T, seed uint64) {
		simulate(t, sim.Config{Seed: seed, Uneven: &sim.Uneven{}}, func(t *testing.T, w *world) {
			held := w.acquire(w.connect("holder"), "x")
			random := w.Rand("test")
			w.clock = func(now func() moment) func() moment {
				offset := time.Duration(random.Int64N(int64(3 * time.Second)))
				return func() moment { return moment{now().monotonic, now().wall.Add(offset)} }
			}
			ctx, cancel := context.WithCancel(background)
			var users sync.WaitGroup
			defer users.Wait()
			defer cancel()
			slots := make(chan time.Time, 100)
			for _, name := range processes {
				l := w.connect(name)
				users.Go(func() {
					err := l.Every(ctx, "job", period, func(_ context.Context, slot time.Time, _ Token) error {
						slots <- slot
						return nil
					})
					assert.ErrorIs(t, err, context.Canceled)
				})
			}
			last := <-slots
			for _, name := range group {
				time.Sleep(time.Duration(random.Int64N(int64(period))))
				require.NoError(t, w.of(name).Close())
				w.crash(name)
				w.Restart(name, w.start)
				require.NoError(t, w.of(name).Node().Ready(ctx))
			}
			for end := time.Now(); last.Before(end); last = last.Add(period) {
				require.Equal(t, last.Add(period), <-slots)
			}
			require.NoError(t, context.Cause(held.Context()))
		})
	})
}

func TestSlotOfACrashedNodeRunsAgain(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		p, q, slot := w.connect("p"), w.connect("q"), time.Now()
		started := make(chan holder)
		go p.Once(background, "job", slot, func(ctx context.Context, _ time.Time, token Token) error {
			started <- holder{ctx: ctx, token: token}
			<-ctx.Done()
			return ctx.Err()
		})
		first := <-started
		w.Crash("p")
		crashed, failure := time.Now(), errors.New("failure")
		ran, err := q.Once(background, "job", slot, func(_ context.Context, _ time.Time, token Token) error {
			require.Error(t, first.ctx.Err())
			require.Greater(t, token, first.token)
			return failure
		})
		require.True(t, ran)
		require.Equal(t, failure, err)
		require.Less(t, time.Since(crashed), testTTL+time.Second)
		for _, finished := range []time.Time{slot, slot.Add(-time.Hour)} {
			ran, err = q.Once(background, "job", finished, doNothing)
			require.NoError(t, err)
			require.False(t, ran)
		}
	})
}

func TestEveryAfterAnOutageRunsTheAwaitedSlotAndThePresentOne(t *testing.T) {
	const period = 10 * time.Second
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		slots := make(chan time.Time, 10)
		go w.connect("p").Every(background, "job", period, func(_ context.Context, slot time.Time, _ Token) error {
			slots <- slot
			return nil
		})
		first := <-slots
		time.Sleep(time.Second)
		w.Partition([]string{"p"}, group)
		time.Sleep(time.Until(first.Add(4 * period)))
		w.Heal()
		require.Equal(t, first.Add(period), <-slots)
		require.Equal(t, first.Add(4*period), <-slots)
	})
}

func TestInvalidJobs(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l := w.connect("l")
		for _, slot := range []time.Time{{}, time.Now().Add(time.Hour), time.Now().AddDate(1000, 0, 0)} {
			_, err := l.Once(background, "job", slot, doNothing)
			require.ErrorIs(t, err, ErrInvalid)
		}
		require.ErrorIs(t, l.Every(background, "job", 60, doNothing), ErrInvalid)
		require.ErrorIs(t, l.Every(background, "job", math.MaxInt64, doNothing), ErrInvalid)
		require.ErrorIs(t, l.Every(background, "", time.Hour, doNothing), ErrInvalid)
		require.ErrorIs(t, l.Every(background, "job", time.Hour, nil), ErrInvalid)
		ended := make(chan error)
		go func() { ended <- l.Every(background, "job", time.Hour, doNothing) }()
		time.Sleep(time.Second)
		require.NoError(t, l.Close())
		require.ErrorIs(t, <-ended, ErrClosed)
	})
}

func TestLongestIdleJobIsEvicted(t *testing.T) {
	s := newState()
	s.format = format2
	finish := func(n int) { s.apply(s.index+1, &command{kind: finishSlot, name: fmt.Sprint(n), slot: 1}) }
	for n := range maxJobs {
		finish(n)
	}
	finish(0)
	finish(maxJobs)
	require.Len(t, s.jobs, maxJobs)
	require.Zero(t, s.jobs["1"])
}

func TestSlotRunsAgainIfItsJobWasInterrupted(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		ctx, stop := context.WithCancel(background)
		slot := time.Now()
		_, err := w.connect("p").Once(ctx, "job", slot, func(ctx context.Context, _ time.Time, _ Token) error {
			stop() // as in a deployment
			return ctx.Err()
		})
		require.ErrorIs(t, err, context.Canceled)
		ran, err := w.connect("q").Once(background, "job", slot, doNothing)
		require.NoError(t, err)
		require.True(t, ran)
	})
}

func TestEndOfASlotIsRecordedDespiteAnElection(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		slot := time.Now()
		_, err := w.connect("p").Once(background, "job", slot, func(context.Context, time.Time, Token) error {
			w.crash(w.leader())
			return nil
		})
		require.NoError(t, err)
		ran, err := w.connect("q").Once(background, "job", slot, doNothing)
		require.NoError(t, err)
		require.False(t, ran)
	})
}

func TestLateRecordDoesNotMoveTheSlotBack(t *testing.T) {
	s := newState()
	s.format = format2
	s.apply(1, &command{kind: finishSlot, name: "job", slot: 2})
	s.apply(2, &command{kind: finishSlot, name: "job", slot: 1})
	require.EqualValues(t, 2, s.jobs["job"].slot)
}

func TestSlotIsWithdrawnOnlyOnceAndInFormat3(t *testing.T) {
	s := newState()
	s.format = format2
	s.apply(1, &command{kind: finishSlot, name: "job", slot: 9})
	withdraw := &command{kind: withdrawSlot, name: "job", slot: 9, now: 1}
	require.Zero(t, s.apply(2, withdraw), "a replica of an older release ignores the command, too")
	s.format = format3
	require.NotZero(t, s.apply(3, withdraw))
	s.apply(4, &command{kind: finishSlot, name: "job", slot: 2})
	require.Zero(t, s.apply(5, withdraw))
	require.EqualValues(t, 2, s.jobs["job"].slot)
}
