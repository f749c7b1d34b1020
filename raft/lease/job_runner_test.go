package lease

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/transport/sim"
)

func failWithError(context.Context, time.Time, Token) error { return io.EOF }
func failWithPanic(context.Context, time.Time, Token) error { panic("a bug") }

func TestEveryGoesOnAfterAFailedSlot(t *testing.T) {
	for name, test := range map[string]struct {
		fail    Job
		runs    int // of each slot
		logged  string
		details string
	}{
		"error": {failWithError, 1, "lease: a job has failed", "error=EOF"},
		"panic": {failWithPanic, len(group), "lease: a job has panicked", "failWithPanic"},
	} {
		t.Run(name, func(t *testing.T) {
			log := logtest.CaptureDefault(t)
			simulate(t, sim.Config{}, func(t *testing.T, w *world) {
				const slots = 18 // a minute and a half
				w.leader()
				w.SetClock("a", -time.Second/2)
				first := time.Now().Truncate(testPeriod).Add(testPeriod)
				end := first.Add(slots * testPeriod)
				var failed, succeeded slotLog
				defer w.every(testPeriod, func(ctx context.Context, slot time.Time, token Token) error {
					if slot.Before(first) || !slot.Before(end) {
						return succeeded.record(ctx, slot, token)
					}
					_ = failed.record(ctx, slot, token)
					return test.fail(ctx, slot, token)
				}, group...)()
				time.Sleep(time.Until(end))

				runs := map[time.Time]int{}
				for _, slot := range failed.take() {
					runs[slot]++
				}
				require.Len(t, runs, slots)
				for slot, n := range runs {
					require.Equal(t, test.runs, n, slot)
				}
				var counted uint64
				for _, name := range group {
					counted += w.of(name).Stats().FailedJobs
				}
				require.EqualValues(t, slots*test.runs, counted)
				require.LessOrEqual(t, strings.Count(text(log), test.logged), 2*len(group))
				require.Contains(t, text(log), test.details)
				require.Contains(t, text(log), "not_logged=")
				succeeded.requireOnTime(t, 2)
			})
		})
	}
}

func TestFailedSlotIsListedUntilALaterOneFinishes(t *testing.T) {
	for name, test := range map[string]struct {
		fail   Job
		reason string
		next   string // the node that runs the later slot
	}{
		"error":                   {failWithError, "EOF", "a"},
		"panic":                   {failWithPanic, ErrPanic.Error() + ": a bug", "a"},
		"another node runs later": {failWithError, "EOF", "b"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(t *testing.T, w *world) {
				w.leader()
				w.SetClock("a", -time.Second/2) // b gets the slots, once it asks for them
				first := time.Now().Truncate(testPeriod).Add(testPeriod)
				defer w.every(testPeriod, func(ctx context.Context, slot time.Time, token Token) error {
					if slot.Equal(first) {
						return test.fail(ctx, slot, token)
					}
					assert.False(t, slot.After(first) && test.next != "a", "a has run a later slot")
					return nil
				}, "a")()
				time.Sleep(time.Until(first.Add(testPeriod / 2)))
				require.Equal(t, []FailingJob{{"job", first.UTC(), test.reason}}, w.of("a").Stats().Failing)
				if test.next != "a" {
					defer w.every(testPeriod, doNothing, test.next)()
				}
				time.Sleep(testPeriod)
				require.Empty(t, w.of("a").Stats().Failing)
			})
		})
	}
}

func TestLongErrorOfAJobIsCutInTheLogAndTheStatus(t *testing.T) {
	long := errors.New(strings.Repeat("é", 1<<16))
	for name, job := range map[string]Job{
		"error": func(context.Context, time.Time, Token) error { return long },
		"panic": func(context.Context, time.Time, Token) error { panic(long) },
	} {
		t.Run(name, func(t *testing.T) {
			log := logtest.CaptureDefault(t)
			simulate(t, sim.Config{}, func(t *testing.T, w *world) {
				_, err := w.of("a").Once(background, "once", time.Now(), job)
				require.ErrorContains(t, err, long.Error(), "the caller gets all of it")
				defer w.every(testPeriod, job, "a")()
				time.Sleep(2 * testPeriod)
				reason := w.of("a").Stats().Failing[0].Reason
				kept, rest, _ := strings.Cut(reason, "…")
				require.Equal(t, maxFailure, utf8.RuneCountInString(kept))
				require.Regexp(t, `^ \(131\d{3} bytes in all\)$`, rest)
				require.Contains(t, text(log), reason)
				require.NotContains(t, text(log), strings.Repeat("é", maxFailure+1))
			})
		})
	}
}

func TestOnceReturnsAFailureOfItsJob(t *testing.T) {
	interrupt := func(cancel func(), job Job) Job {
		return func(ctx context.Context, slot time.Time, token Token) error {
			cancel()
			return job(ctx, slot, token)
		}
	}
	for name, test := range map[string]struct {
		job                  Job
		interrupted, repeats bool
		want                 error
		failed               uint64
	}{
		"error":                       {job: failWithError, want: io.EOF, failed: 1},
		"panic":                       {job: failWithPanic, want: ErrPanic, failed: 1, repeats: true},
		"error after an interruption": {job: failWithError, interrupted: true, want: io.EOF, repeats: true},
		"panic after an interruption": {job: failWithPanic, interrupted: true, want: ErrPanic, failed: 1, repeats: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(t *testing.T, w *world) {
				ctx, cancel := context.WithCancel(background)
				defer cancel()
				job, slot := test.job, time.Now()
				if test.interrupted {
					job = interrupt(cancel, job)
				}
				ran, err := w.of("a").Once(ctx, "job", slot, job)
				require.True(t, ran)
				require.ErrorIs(t, err, test.want)
				require.Equal(t, test.failed, w.of("a").Stats().FailedJobs)
				ran, err = w.of("b").Once(background, "job", slot, doNothing)
				require.NoError(t, err)
				require.Equal(t, test.repeats, ran)
			})
		})
	}
}
