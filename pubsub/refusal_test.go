package pubsub

import (
	"context"
	"flag"
	"math"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub/internal/group"
)

var backlogSize = flag.Int("pubsub.backlog", 40_000, "the `number` of messages in a large backlog, up to 1,000,000")

// A backlog says how the messages of a full topic wait.
type backlog struct {
	name   string
	record func(i, size int) Record
}

func delayedForAnHour() []Header { return []Header{DeliverAt(time.Now().Add(time.Hour))} }

// The test runs in real time, because it compares processor times.
func TestRefusedAppendCostsTheSameWithAnyBacklog(t *testing.T) {
	for _, b := range []backlog{
		{"postponed", func(int, int) Record { return Record{} }},
		{"keys", func(i, _ int) Record { return Record{Key: strconv.Itoa(i % 10)} }},
		{"delays", func(int, int) Record { return Record{Headers: delayedForAnHour()} }},
		{"delays behind later messages of their key", func(i, size int) Record {
			if i < size/2 {
				return Record{Key: "k", Headers: delayedForAnHour()}
			}
			return Record{Key: "k"}
		}},
	} {
		t.Run(b.name, func(t *testing.T) {
			small := fillTopic(t, b, 5000)
			large := fillTopic(t, b, *backlogSize)
			compareRefusals(t, "in the outage", small, large, func(*fixture) {})
			steps := map[*fixture]func(){small: drainStepwise(small), large: drainStepwise(large)}
			compareRefusals(t, "while the group drains", small, large, func(f *fixture) { steps[f]() })
		})
	}
}

// fillTopic returns a full topic whose group has reached all messages. Their waits end with the next consumer.
func fillTopic(t *testing.T, b backlog, size int) *fixture {
	f := newFixture(t, 1, LogConfig{SegmentSize: max(int64(size), 32<<10)})
	t.Cleanup(func() { _ = f.Close() })
	records := make([]Record, size)
	for i := range records {
		records[i] = b.record(i, size)
	}
	_, err := f.AppendBatch(t.Context(), "t", records)
	require.NoError(t, err)

	w := startWorker(f.Log, Group{Concurrent: 1000, Lease: time.Hour}, failWith(Postpone(nil, time.Hour)))
	require.Eventually(t, func() bool {
		s, _ := f.Status(t.Context(), "t", "g")
		return s.Retrying+s.Delayed+s.BlockedKeys*s.HotKeyWaiting == size
	}, 5*time.Minute, time.Duration(size)*100*time.Nanosecond)
	require.Equal(t, context.Canceled, w.stop())

	f.config.MaxBytes = f.Topics()[0].Bytes * 3 / 4
	require.NoError(t, f.Close())
	f.clockError.Store(int64(2 * time.Hour))
	require.NoError(t, f.reopen())
	return f
}

// drainStepwise starts a consumer. Each call of step lets it settle one message.
func drainStepwise(f *fixture) (step func()) {
	running := make(chan chan struct{})
	w := startWorker(f.Log, Group{Lease: time.Hour}, func(ctx context.Context, _ Message) error {
		done := make(chan struct{})
		select {
		case running <- done:
		case <-ctx.Done():
		}
		select {
		case <-done:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	f.t.Cleanup(func() { _ = w.stop() })
	done := <-running
	return func() {
		close(done)
		done = <-running
	}
}

// compareRefusals takes turns, and compares the medians, so that a busy machine does not change the result.
func compareRefusals(t *testing.T, when string, small, large *fixture, before func(*fixture)) {
	const refusals = 101
	times := map[*fixture][]time.Duration{}
	for range refusals {
		for _, f := range []*fixture{small, large} {
			before(f)
			times[f] = append(times[f], timeRefusal(f))
		}
	}
	median := func(f *fixture) time.Duration { return slices.Sorted(slices.Values(times[f]))[refusals/2] }
	t.Logf("%s: %v with the small backlog, and %v with the large one", when, median(small), median(large))
	if median(small) > 0 { // the clock of Windows is too coarse
		assert.LessOrEqual(t, median(large), 3*median(small), when)
	}
}

func timeRefusal(f *fixture) time.Duration {
	start := time.Now()
	_, err := f.Append(f.t.Context(), "t", "", nil)
	took := time.Since(start)
	require.ErrorIs(f.t, err, ErrFull)
	return took
}

func TestAppendSucceedsAsSoonAsNoGroupHoldsTheTopic(t *testing.T) {
	for _, test := range []struct {
		name string
		free func(*fixture) error
	}{
		{"settled", func(f *fixture) error {
			f.clockError.Store(int64(2 * time.Hour))
			return f.tryConsume(Group{}, succeed)
		}},
		{"moved", func(f *fixture) error { return f.MoveGroup(f.t.Context(), "t", "g", Offset(math.MaxInt)) }},
		{"deleted", func(f *fixture) error { return f.DeleteGroup(f.t.Context(), "t", "g") }},
	} {
		t.Run(test.name, func(t *testing.T) {
			withLog(t, LogConfig{MaxBytes: 8 << 10}, func(t *testing.T, f *fixture) {
				f.addMany(300, "", delayedForAnHour()...)
				require.Empty(t, f.consumeBriefly(Group{}, succeed))
				f.wantFull()
				require.NoError(t, test.free(f))
				require.NoError(t, f.tryAdd(""))
			})
		})
	}
}

// wantFull appends twice, because the first refusal searches, and only the second is a quick one.
func (f *fixture) wantFull() {
	f.t.Helper()
	require.ErrorIs(f.t, f.tryAdd(""), ErrFull)
	require.ErrorIs(f.t, f.tryAdd(""), ErrFull)
}

// postponeOnly returns a handler that settles all messages but one.
func postponeOnly(offset Offset) Handler {
	return func(_ context.Context, m Message) error {
		if m.Offset == offset {
			return Postpone(nil, time.Hour)
		}
		return nil
	}
}

func TestFullTopicKeepsWhatAGroupWasMovedBackTo(t *testing.T) {
	withLog(t, LogConfig{MaxBytes: 8 << 10}, func(t *testing.T, f *fixture) {
		f.add(7, "")
		f.consumeBriefly(Group{}, postponeOnly(3))
		f.wantFull()
		require.NoError(t, f.MoveGroup(t.Context(), "t", "g", Oldest))
		f.wantFull()
		require.Equal(t, 7, f.status().Waiting)
	})
}

func TestFullTopicStaysFullUntilItsLastGroupCatchesUp(t *testing.T) {
	withLog(t, LogConfig{MaxBytes: 8 << 10}, func(t *testing.T, f *fixture) {
		f.add(7, "")
		f.consumeBriefly(Group{}, postponeOnly(1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, f.Consume(ctx, "t", Group{Name: "other"}, postponeOnly(2)), context.DeadlineExceeded)
		f.wantFull()
		time.Sleep(time.Hour)
		f.consumeBriefly(Group{}, succeed)
		f.wantFull()
		require.ErrorContains(t, f.tryAdd(""), `group "other"`)
		require.Len(t, f.messages(Oldest), 7)
	})
}

func TestRefusedAppendDeletesTheSettledFiles(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.add(30, "")
		f.consumeBriefly(Group{}, hang)
		f.config.MaxBytes = 8 << 10
		f.crashAndReopen()
		f.wantFull()
		f.consumeBriefly(Group{}, postponeOnly(11))
		f.wantFull()
		require.EqualValues(t, 10, f.Topics()[0].First)
	})
}

// The consumer has crashed, so no request of the group ends its lease.
func TestExpiredLeaseFromBeforeAMoveDoesNotHoldTheTopic(t *testing.T) {
	withLog(t, LogConfig{MaxBytes: 8 << 10}, func(t *testing.T, f *fixture) {
		f.add(7, "")
		lease := group.Request{Consumer: 1, Number: 1, Lease: int64(time.Second), MaxDeliveries: 10}
		r, err := f.handle(t.Context(), &request{op: opLease, topic: "t", group: "g", lease: lease, window: 1, room: 1})
		require.NoError(t, err)
		require.Len(t, r.entries, 1)
		require.NoError(t, f.MoveGroup(t.Context(), "t", "g", Offset(math.MaxInt)))
		f.wantFull()
		time.Sleep(time.Second)
		require.NoError(t, f.tryAdd(""))
	})
}
