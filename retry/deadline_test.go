package retry_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport"
)

// An alwaysOK answers every request with status 200.
type alwaysOK struct{}

func (alwaysOK) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// limitedSender returns a function that sends a request with attempts of one second through a limit
// that has just run out of tokens.
func limitedSender(t *testing.T, interval time.Duration) (send func(context.Context) error) {
	limiter, err := ratelimit.New(ratelimit.Per(1, interval), 1)
	require.NoError(t, err)
	require.True(t, limiter.Allow())
	stack := retry.RoundTripper(retry.Policy{AttemptTimeout: time.Second}, ratelimit.RoundTripper(limiter, alwaysOK{}))
	return func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://service.test/", nil)
		require.NoError(t, err)
		resp, err := stack.RoundTrip(req)
		if err != nil {
			return err
		}
		return resp.Body.Close()
	}
}

func TestRequestIsTriedAgainWhenTheLimitAllowsIt(t *testing.T) {
	for _, interval := range []time.Duration{500 * time.Millisecond, 2 * time.Second, 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			send := limitedSender(t, interval)
			for range 6 {
				start := time.Now()
				require.NoError(t, send(t.Context()))
				require.InDelta(t, interval, time.Since(start), float64(200*time.Millisecond))
			}
		})
	}
}

func TestLimitBeyondMaxRetryAfterIsStillATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		err := limitedSender(t, 24*time.Hour)(t.Context())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.True(t, callerror.IsRejected(err))
		require.Equal(t, time.Second, time.Since(start))
	})
}

// The first wait that the limiter predicts for the second request is longer than the attempt.
func TestRequestThatMovesUpInTheQueueNeedsNoRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		send := limitedSender(t, 800*time.Millisecond)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Millisecond, cancel)
		go func() { _ = send(ctx) }()
		synctest.Wait()
		start := time.Now()
		require.NoError(t, send(t.Context()))
		require.Equal(t, 800*time.Millisecond, time.Since(start))
	})
}

func TestDeadlineKeepsTheErrorOfAnEarlierAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const errBusy = transport.Code("busy")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		attempts := 0
		err := retry.Run(ctx, retry.Policy{Retryable: func(error) bool { return true }}, func(ctx context.Context) error {
			if attempts++; attempts < 3 {
				return errBusy
			}
			<-ctx.Done()
			return ctx.Err()
		})
		require.EqualError(t, err, "retry: gave up after 3 attempts: context deadline exceeded: "+errBusy.Error())
		require.ErrorIs(t, err, errBusy)
		require.NotErrorAs(t, err, new(transport.Code), "code that classifies the error sees only the last attempt")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		var exhausted *retry.ExhaustedError
		require.ErrorAs(t, err, &exhausted)
		require.Equal(t, context.DeadlineExceeded, exhausted.Last)
		require.True(t, exhausted.Timeout())
		require.False(t, callerror.IsAnswer(err), "a breaker around the retries still counts a failure")
	})
}

func TestDeadlineShowsAnEarlierErrorOnlyIfItsAttemptCameAsFar(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	dialTimeout := &net.OpError{Op: "dial", Err: context.DeadlineExceeded}
	for _, test := range []struct {
		earlier     []error
		last, shown error
	}{
		{[]error{refused}, context.DeadlineExceeded, nil},
		{[]error{refused}, dialTimeout, refused},
		{[]error{io.EOF, refused}, context.DeadlineExceeded, io.EOF},
		{[]error{context.DeadlineExceeded, refused}, dialTimeout, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			attempt := -1
			err := retry.Run(ctx, retry.Policy{}, func(ctx context.Context) error {
				if attempt++; attempt < len(test.earlier) {
					return test.earlier[attempt]
				}
				<-ctx.Done()
				return test.last
			})
			for _, earlier := range []error{refused, io.EOF} {
				require.Equal(t, earlier == test.shown, errors.Is(err, earlier), "%v: %v", test, err)
			}
		})
	}
}
