package pubsub

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/bits"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/retry"
)

var failingMessages = flag.Int("failing-messages", 1000, "for TestDefaultLogOfFailingHandlersIsShortAndHasNoPayload, a multiple of 1,000")

func TestCalmLogIsSilent(t *testing.T) {
	log := logtest.CaptureDefault(t)
	withLog(t, LogConfig{MaxAge: time.Minute, MaxDeadLetterAge: time.Minute}, func(t *testing.T, f *fixture) {
		for range 2 {
			f.add(10, "k")
			w := startWorker(f.Log, Group{}, succeed)
			require.Len(t, w.after(10*time.Minute), 10)
			require.Equal(t, context.Canceled, w.stop())
			require.NoError(t, f.Close())
			require.NoError(t, f.reopen())
		}
	})
	require.Empty(t, log.Lines())
}

func TestDefaultLogOfFailingHandlersIsShortAndHasNoPayload(t *testing.T) {
	log := logtest.CaptureDefault(t)
	withLog(t, LogConfig{SegmentSize: 1 << 20, MaxDeadLetters: 10_000_000}, func(t *testing.T, f *fixture) {
		batch := make([]Record, 1000)
		for i := range batch {
			batch[i] = Record{Key: fmt.Sprint("secret", i), Value: []byte("secret")}
		}
		for range *failingMessages / len(batch) {
			_, err := f.AppendBatch(t.Context(), "t", batch)
			require.NoError(t, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var calls atomic.Int64
		g := Group{Name: "g", Concurrent: 100, MaxDeliveries: 2, Backoff: retry.Constant(time.Second), Grace: time.Minute}
		err := f.Consume(ctx, "t", g, func(_ context.Context, m Message) error {
			if calls.Add(1) == 2*int64(*failingMessages) {
				cancel()
			}
			if m.Offset == 1 {
				panic(string(m.Value))
			}
			return fmt.Errorf("cannot parse %s", m.Value)
		})
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, *failingMessages, f.status().DeadLetters)
		t.Logf("%d failures, %d lines", calls.Load(), len(log.Lines()))
		require.Len(t, log.Lines(), 2*(4+bits.Len(uint(*failingMessages))), "for both messages: the first eight, and the powers of two")
	})
	text := strings.Join(log.Lines(), "\n")
	require.Contains(t, text, `delivery failed, retrying" topic=t group=g offset=`)
	require.Contains(t, text, "delivery failed, giving up")
	require.NotContains(t, text, "secret")
}

func TestOwnLoggerGetsEachFailureWithItsError(t *testing.T) {
	log, own := logtest.CaptureDefault(t), new(logtest.Log)
	withLog(t, LogConfig{}, func(_ *testing.T, f *fixture) {
		f.add(30, "")
		f.consumeBriefly(Group{MaxDeliveries: 1, Logger: slog.New(slog.NewTextHandler(own, nil))}, failWith(errors.New("no such mailbox")))
	})
	require.Equal(t, 30, strings.Count(strings.Join(own.Lines(), "\n"), "no such mailbox"))
	require.Empty(t, log.Lines())
}

func TestDroppedMessagesAreLoggedByDefault(t *testing.T) {
	log := logtest.CaptureDefault(t)
	withLog(t, LogConfig{MaxBytes: 8 << 10, DropUnsettled: true}, func(_ *testing.T, f *fixture) {
		f.consumeBriefly(Group{}, succeed)
		f.add(300, "")
	})
	require.Len(t, log.Lines(), 8+3, "about 100 files are dropped")
	require.Contains(t, log.Lines()[0], "retention dropped unsettled messages")
}

// A spool is a slog.Handler that appends to a Log. Like the handlers of slog, it takes one record at a time.
type spool struct {
	slog.Handler
	f    *fixture
	lock chan struct{}
}

func (s spool) Handle(ctx context.Context, r slog.Record) error {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	_, err := s.f.Append(ctx, "t", "", []byte(r.Message))
	return err
}

func TestDefaultLoggerMayAppendToTheLogThatWarns(t *testing.T) {
	logtest.CaptureDefault(t)
	withLog(t, LogConfig{MaxBytes: 8 << 10, DropUnsettled: true}, func(t *testing.T, f *fixture) {
		f.consumeBriefly(Group{}, succeed)
		slog.SetDefault(slog.New(spool{slog.Default().Handler(), f, make(chan struct{}, 1)}))
		for range 1000 {
			slog.Info("a request was served")
		}
		time.Sleep(time.Minute)
		require.NotZero(t, f.status().Dropped)
	})
}
