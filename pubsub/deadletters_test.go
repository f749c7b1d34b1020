package pubsub

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// addWithKeys appends n empty messages whose keys take turns.
func (f *fixture) addWithKeys(n, keys int) {
	f.t.Helper()
	records := make([]Record, n)
	for i := range records {
		records[i].Key = strconv.Itoa(i % keys)
	}
	_, err := f.AppendBatch(f.t.Context(), "t", records)
	require.NoError(f.t, err)
}

// failTwice makes dead letters only after the group has reached all messages.
func (f *fixture) failTwice() {
	g := Group{Concurrent: 16, MaxDeliveries: 2, Backoff: retry.Constant(time.Second)}
	w := startWorker(f.Log, g, failWith(errors.New("failed")))
	w.after(time.Minute)
	require.Equal(f.t, context.Canceled, w.stop())
}

func TestOneStepEndsTheStopAtMaxDeadLetters(t *testing.T) {
	const messages, keys, limit = 200, 10, 20
	for _, test := range []struct {
		name        string
		step        func(*fixture) error
		redelivered bool
	}{
		{"RedeliverAll", func(f *fixture) error {
			_, err := f.RedeliverAll(f.t.Context(), "t", "g")
			return err
		}, true},
		{"DiscardAll", func(f *fixture) error {
			_, err := f.DiscardAll(f.t.Context(), "t", "g")
			return err
		}, false},
		{"a higher limit", func(f *fixture) error {
			f.config.MaxDeadLetters = 10 * limit
			f.crashAndReopen()
			return nil
		}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			withLog(t, LogConfig{MaxDeadLetters: limit}, func(t *testing.T, f *fixture) {
				f.addWithKeys(messages, keys)
				f.failTwice()
				f.crashAndReopen()
				require.Empty(t, f.consumeBriefly(Group{}, succeed), "the stop outlasts a restart")
				stopped := f.status()
				require.True(t, stopped.DeadLettersFull)
				require.Less(t, stopped.DeadLetters, limit+keys)

				require.NoError(t, test.step(f))
				want := messages
				if !test.redelivered {
					want -= stopped.DeadLetters
				}
				require.Len(t, f.consumeBriefly(Group{}, succeed), want)
				require.Zero(t, f.status().Unsettled())
				require.False(t, f.status().DeadLettersFull)
			})
		})
	}
}

// A group can be far above the limit, after an upgrade or after the limit was lowered.
func TestRedeliveredLetterRunsAboveMaxDeadLetters(t *testing.T) {
	withLog(t, LogConfig{MaxDeadLetters: 100}, func(t *testing.T, f *fixture) {
		f.addWithKeys(200, 1)
		f.consumeBriefly(Group{Concurrent: 2}, failWith(errPoison))
		f.config.MaxDeadLetters = 20
		f.crashAndReopen()

		require.NoError(t, f.deadLetters()[0].Redeliver(t.Context()))
		require.Equal(t, []string{"101/1", "1/1"}, f.consumeBriefly(Group{}, failWith(errPoison)))
		require.Len(t, f.deadLetters(), 101)
		require.NoError(t, f.deadLetters()[0].Redeliver(t.Context()))
		require.Equal(t, []string{"102/1", "2/1"}, f.consumeBriefly(Group{}, succeed))
		require.True(t, f.status().DeadLettersFull)
	})
}

func TestMessagesInTheWindowBecomeDeadLettersAboveTheLimit(t *testing.T) {
	config := LogConfig{MaxDeadLetters: 20, MaxAge: time.Hour, DropUnsettled: true}
	withLog(t, config, func(t *testing.T, f *fixture) {
		f.addMany(100, "")
		f.failTwice()
		time.Sleep(2 * time.Hour)
		require.Len(t, f.deadLetters(), 100)
		require.Zero(t, f.status().Dropped)

		_, err := f.RedeliverAll(t.Context(), "t", "g")
		require.NoError(t, err)
		require.Len(t, f.consumeBriefly(Group{}, succeed), 100)
	})
}

func TestMessageThatIsNotDueWaitsForNoLimit(t *testing.T) {
	withLog(t, LogConfig{MaxDeadLetters: 1}, func(t *testing.T, f *fixture) {
		f.addMany(1, "", delayedForAnHour()...)
		f.addMany(1, "")
		w := startWorker(f.Log, Group{Window: 1}, hang)
		require.Len(t, w.after(time.Second), 1)
		require.False(t, f.status().WindowFull)
		require.Equal(t, context.Canceled, w.stop())

		f.consumeBriefly(Group{}, failWith(errPoison))
		require.False(t, f.status().DeadLettersFull)
		time.Sleep(time.Hour)
		require.Empty(t, f.consumeBriefly(Group{}, succeed))
		require.True(t, f.status().DeadLettersFull)
	})
}
