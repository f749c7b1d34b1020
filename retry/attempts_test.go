package retry_test

import (
	"context"
	"errors"
	"io"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// doWithAttempts is Do, implemented with Attempts.
func doWithAttempts[T any](ctx context.Context, p retry.Policy, f func(context.Context) (T, error)) (last T, err error) {
	for attempt, err := range retry.Attempts(ctx, p) {
		if err != nil {
			return last, err
		}
		if last, err = f(attempt.Context()); err == nil {
			return last, nil
		}
		attempt.Fail(err)
	}
	return last, errors.New("the loop ended without an error")
}

func TestAttemptsWaitBetweenIterations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		var numbers []int
		var final error
		for attempt, err := range retry.Attempts(t.Context(), retry.Policy{Backoff: retry.Constant(time.Second)}) {
			numbers = append(numbers, attempt.Number())
			if err != nil {
				final = err
				require.ErrorIs(t, context.Cause(attempt.Context()), errDown)
				continue
			}
			attempt.Fail(errDown)
		}
		require.Equal(t, []int{1, 2, 3, 0}, numbers)
		require.Equal(t, 2*time.Second, since(begin))
		require.ErrorIs(t, final, retry.ErrAttempts)
		require.ErrorIs(t, final, errDown)
	})
}

func TestAttemptWithoutFailHasFailed(t *testing.T) {
	iterations := 0
	for attempt, err := range retry.Attempts(t.Context(), retry.Policy{Backoff: noWait}) {
		iterations++
		if err != nil {
			require.Equal(t, 3, asExhausted(t, err).Attempts)
			require.Error(t, asExhausted(t, err).Last)
			break
		}
		if iterations == 2 {
			attempt.Fail(nil)
		}
	}
	require.Equal(t, 4, iterations)
}

func TestAttemptsReturnTheErrorOfDo(t *testing.T) {
	_, err := doWithAttempts(t.Context(), retry.Policy{}, failing(retry.Permanent(errDown)))
	require.True(t, err == errDown, "want the same error, got %#v", err)

	f, calls := alwaysFailing(errDown)
	_, err = doWithAttempts(t.Context(), retry.Policy{Attempts: -1}, f)
	require.ErrorIs(t, err, retry.ErrInvalid)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = doWithAttempts(ctx, retry.Policy{}, f)
	require.ErrorIs(t, err, context.Canceled)
	require.Zero(t, *calls)
}

func TestContextOfAnAttemptEndsWithItsIteration(t *testing.T) {
	p := retry.Policy{AttemptTimeout: time.Hour, Backoff: noWait}
	var contexts []context.Context
	for attempt, err := range retry.Attempts(t.Context(), p) {
		require.NoError(t, err)
		contexts = append(contexts, attempt.Context())
		if attempt.Number() == 2 {
			break
		}
	}
	require.Panics(t, func() {
		for attempt := range retry.Attempts(t.Context(), p) {
			contexts = append(contexts, attempt.Context())
			panic("boom")
		}
	})
	require.Len(t, contexts, 3)
	for _, ctx := range contexts {
		require.ErrorIs(t, ctx.Err(), context.Canceled)
	}
}

func TestAttemptsCanBeUsedTwice(t *testing.T) {
	sequence := retry.Attempts(t.Context(), retry.Policy{Attempts: 2, Backoff: noWait})
	for range 2 {
		iterations := 0
		for range sequence {
			iterations++
		}
		require.Equal(t, 3, iterations, "two attempts and the error")
	}
}

// stayConnected is the loop of the package comment.
func stayConnected(ctx context.Context, follow func(context.Context) error) error {
	for attempt, err := range retry.Attempts(ctx, retry.Policy{Attempts: math.MaxInt}) {
		if err != nil {
			return err
		}
		attempt.Fail(follow(attempt.Context()))
	}
	return errors.New("the loop ended without an error")
}

func TestReconnectingPausesAndGoesOnHoweverAStreamEnds(t *testing.T) {
	const streams = 200
	for name, tt := range map[string]struct {
		life time.Duration
		end  error
	}{
		"at once, without an error": {0, nil},
		"at once, with EOF":         {0, io.EOF},
		"canceled by the server":    {time.Millisecond, context.Canceled},
		"timed out after an hour":   {time.Hour, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				ended := time.Now()
				opened, paused := 0, time.Duration(0)
				err := stayConnected(ctx, func(context.Context) error {
					require.LessOrEqual(t, time.Since(ended), 10*time.Second)
					paused += time.Since(ended)
					time.Sleep(tt.life)
					ended = time.Now()
					if opened++; opened == streams {
						stop()
					}
					return tt.end
				})
				require.ErrorIs(t, err, context.Canceled)
				require.Equal(t, streams, opened)
				require.Greater(t, paused/streams, 3*time.Second, "the mean pause")
			})
		})
	}
}

func TestReconnectingEndsAtAPermanentError(t *testing.T) {
	err := stayConnected(t.Context(), func(context.Context) error { return retry.Permanent(errDown) })
	require.ErrorIs(t, err, errDown)
}
