package pubsub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// addMany appends n empty messages.
func (f *fixture) addMany(n int, key string, headers ...Header) {
	f.t.Helper()
	_, err := f.AppendBatch(f.t.Context(), "t", slices.Repeat([]Record{{Key: key, Headers: headers}}, n))
	require.NoError(f.t, err)
}

func TestMessagesThatKillTheProcessTakeNoOthersAlong(t *testing.T) {
	for _, maxDeliveries := range []int{2, 3, 10} {
		for _, consumers := range []int{1, 3} {
			for _, poison := range [][]Offset{{1}, {7, 9, 30}} {
				withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
					f.addMany(40, "")
					f.consumeWithCrashes(Group{Concurrent: 16 / consumers, MaxDeliveries: maxDeliveries}, consumers, poison)
					var dead []Offset
					for _, d := range f.deadLetters() {
						dead = append(dead, d.Offset)
					}
					require.ElementsMatch(t, poison, dead, "MaxDeliveries %d, %d consumers", maxDeliveries, consumers)
				})
			}
		}
	}
}

// consumeWithCrashes restarts the process until all messages are settled.
func (f *fixture) consumeWithCrashes(g Group, consumers int, poison []Offset) {
	for round := 0; round == 0 || f.status().Unsettled() > 0; round++ {
		require.LessOrEqual(f.t, round, len(poison)*g.MaxDeliveries)
		var workers []*worker
		for range consumers {
			workers = append(workers, startWorker(f.Log, g, func(_ context.Context, m Message) error {
				time.Sleep(10 * time.Millisecond)
				if slices.Contains(poison, m.Offset) {
					return f.Close() // as in a crash, no result is stored
				}
				time.Sleep(100 * time.Millisecond)
				return nil
			}))
		}
		time.Sleep(20 * time.Second)
		for _, w := range workers {
			_ = w.stop()
		}
		f.crashAndReopen()
	}
}

func TestGroupRegainsItsConcurrencyAfterCrashes(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.addMany(100, "")
		for range 2 {
			w := startWorker(f.Log, Group{Concurrent: 100}, hang)
			require.Len(t, w.after(time.Second), 100)
			f.crashAndReopen()
			_ = w.stop()
		}
		w := startWorker(f.Log, Group{Concurrent: 100}, workFor(time.Second))
		defer w.stop()
		require.Len(t, w.after(7*time.Second), 100)
	})
}

func workFor(d time.Duration) Handler {
	return func(ctx context.Context, m Message) error {
		time.Sleep(d + time.Duration(m.Offset)*time.Millisecond)
		return ctx.Err()
	}
}

func TestOutageBehindABreakerMakesNoDeadLetters(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.addMany(50, "")
		guard, err := breaker.New(breaker.Config{})
		require.NoError(t, err)
		end := time.Now().Add(10 * time.Minute)
		w := startWorker(f.Log, Group{}, func(ctx context.Context, _ Message) error {
			return breaker.Run(ctx, guard, func(context.Context) error {
				if time.Now().Before(end) {
					return errors.New("the database is down")
				}
				return nil
			})
		})
		defer w.stop()
		require.Less(t, len(w.after(20*time.Minute)), 50*40, "the waits grow")
		require.Zero(t, f.status().Unsettled()+f.status().DeadLetters)
	})
}

// Each probe of a breaker uses up a delivery, and in a small backlog the same messages are the probes.
func TestPostponeKeepsASmallBacklogThroughAnOutageBehindABreaker(t *testing.T) {
	errDown := errors.New("the database is down")
	for _, backlog := range []int{1, 3} {
		t.Run(fmt.Sprint(backlog), func(t *testing.T) {
			withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
				f.addMany(backlog, "")
				guard, err := breaker.New(breaker.Config{})
				require.NoError(t, err)
				end := time.Now().Add(10 * time.Minute)
				w := startWorker(f.Log, Group{}, func(ctx context.Context, _ Message) error {
					err := breaker.Run(ctx, guard, func(context.Context) error {
						if time.Now().Before(end) {
							return errDown
						}
						return nil
					})
					if errors.Is(err, errDown) {
						return Postpone(err, 10*time.Second)
					}
					return err
				})
				defer w.stop()
				w.after(15 * time.Minute)
				require.NotZero(t, guard.Stats().Opened)
				require.Zero(t, f.status().Unsettled()+f.status().DeadLetters)
			})
		})
	}
}

func TestWaitingMessagesDelayNoOthers(t *testing.T) {
	withLog(t, LogConfig{SegmentSize: 1 << 20}, func(t *testing.T, f *fixture) {
		f.addMany(100_000, "", DeliverAt(time.Now().Add(time.Hour)))
		f.addMany(20_000, "hot")
		f.add(1, "other")
		for range 2 {
			require.ElementsMatch(t, []string{"100001/1", "120001/1"}, f.consumeBriefly(Group{Concurrent: 4}, hang))
			s := f.status()
			require.Equal(t, Status{Waiting: 120_001, Oldest: 1, OldestTime: s.OldestTime, Delayed: 100_000, HotKey: "hot", HotKeyWaiting: 19_999}, s)
			f.crashAndReopen()
		}
	})
}

func TestLostLeasesAreLogged(t *testing.T) {
	var ofLog, ofGroup strings.Builder
	withLog(t, LogConfig{Logger: slog.New(slog.NewTextHandler(&ofLog, nil))}, func(t *testing.T, f *fixture) {
		f.add(1, "")
		g := Group{MaxRun: time.Second, MaxDeliveries: 1, Logger: slog.New(slog.NewTextHandler(&ofGroup, nil))}
		w := startWorker(f.Log, g, workFor(time.Minute))
		time.Sleep(time.Second)
		_ = w.stop()
	})
	require.Contains(t, ofLog.String(), `lease expired, giving up" topic=t group=g offset=1`)
	require.Contains(t, ofGroup.String(), "Group.MaxRun")
}

func TestLeasesOfABusyConsumerAreRenewedAlsoDuringGrace(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.addMany(100, "")
		w := startWorker(f.Log, Group{Concurrent: 100, Lease: time.Second, Grace: time.Minute}, func(ctx context.Context, m Message) error {
			return workFor(time.Duration(m.Offset)*100*time.Millisecond)(ctx, m)
		})
		require.Len(t, w.after(3*time.Second), 100)
		require.Equal(t, context.Canceled, w.stop())
		require.Equal(t, Status{}, f.status())
	})
}

func TestCostOfAMessageDoesNotGrowWithHandlersOrConsumers(t *testing.T) {
	allocated := func(consumers, concurrent int) uint64 {
		var before, after runtime.MemStats
		withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
			for range consumers {
				defer startWorker(f.Log, Group{Concurrent: concurrent, Lease: time.Hour}, workFor(time.Second)).stop()
			}
			synctest.Wait()
			runtime.ReadMemStats(&before)
			for range 300 {
				f.addMany(1, "")
				time.Sleep(time.Millisecond)
			}
			for f.status().Unsettled() > 0 {
				time.Sleep(time.Second)
			}
			runtime.ReadMemStats(&after)
		})
		return after.TotalAlloc - before.TotalAlloc
	}
	few := allocated(1, 10)
	require.Less(t, allocated(1, 300), 3*few)
	require.Less(t, allocated(300, 1), 3*few)
}

func TestSmallTopicsTakeLittleDisk(t *testing.T) {
	withLog(t, LogConfig{SegmentSize: 16 << 20}, func(t *testing.T, f *fixture) {
		f.add(1, "")
		f.consumeBriefly(Group{}, failWith(errPoison))
		require.LessOrEqual(t, f.disk.Used(), int64(96<<10))
	})
}

func TestDeadLettersInBulkSpanPages(t *testing.T) {
	withLog(t, LogConfig{SegmentSize: 1 << 20}, func(t *testing.T, f *fixture) {
		const letters = maxScanBytes/MaxValue + 1
		_, err := f.AppendBatch(t.Context(), "t", slices.Repeat([]Record{{Value: make([]byte, MaxValue)}}, letters))
		require.NoError(t, err)
		f.consumeBriefly(Group{}, failWith(errPoison))
		count, err := f.RedeliverAll(t.Context(), "t", "g")
		require.NoError(t, err)
		require.Equal(t, letters, count)
		require.Equal(t, letters, f.status().Waiting)
	})
}
