package retry_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// These tests have hedges inside retries, and a service that asks for a wait.

func TestRetryAfterHoldsForHedgesInsideRetries(t *testing.T) {
	const tooMany = http.StatusTooManyRequests
	ok := answer{status: http.StatusOK}
	for _, row := range []struct {
		name    string
		policy  retry.Policy
		answers []answer
		status  int
		seconds float64 // of the whole call
	}{
		{"the wait outlasts the attempt", retry.Policy{AttemptTimeout: time.Second}, []answer{comeBack(tooMany, "5"), ok}, http.StatusOK, 5},
		{"MaxRetryAfter", retry.Policy{AttemptTimeout: time.Second, MaxRetryAfter: time.Second}, []answer{comeBack(tooMany, "120")}, tooMany, 0},
		{"the wait fits", retry.Policy{Attempts: 1, AttemptTimeout: 10 * time.Second}, []answer{comeBack(tooMany, "2"), ok}, http.StatusOK, 2},
		{"no second wait", retry.Policy{AttemptTimeout: 5 * time.Second}, []answer{comeBack(tooMany, "3"), {takes: time.Hour}, ok}, http.StatusOK, 5},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(row.answers...)
				resp, err := retry.RoundTripper(row.policy, retry.HedgeRoundTripper(retry.HedgePolicy{}, s)).RoundTrip(request(t, http.MethodGet, ""))
				require.NoError(t, err)
				require.NoError(t, resp.Body.Close())
				require.Equal(t, row.status, resp.StatusCode)
				require.Len(t, s.at, len(row.answers))
				require.GreaterOrEqual(t, since(s.begin).Seconds(), row.seconds)
				require.Less(t, since(s.begin).Seconds(), row.seconds+1.5)
			})
		})
	}
}

func TestRetryTakesOverTheWaitOfAHedge(t *testing.T) {
	policy := retry.Policy{AttemptTimeout: time.Second}
	for name, retried := range map[string]func(context.Context, func(context.Context) (int, error)) (int, error){
		"Do": func(ctx context.Context, call func(context.Context) (int, error)) (int, error) {
			return retry.Do(ctx, policy, call)
		},
		"Open": func(ctx context.Context, call func(context.Context) (int, error)) (int, error) {
			value, release, err := retry.Open(ctx, policy, call)
			release()
			return value, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begin, call := time.Now(), failing(retry.After(errDown, 5*time.Second))
				_, err := retried(t.Context(), func(ctx context.Context) (int, error) { return retry.Hedge(ctx, retry.HedgePolicy{}, call) })
				require.NoError(t, err)
				require.GreaterOrEqual(t, since(begin), 5*time.Second)
			})
		})
	}
}

// The hedge goes to a second provider, whose quota is used up. The first provider fails only once.
func TestWaitOfTheLastHedgeDoesNotEndTheRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := failing(errDown)
		_, err := retry.Do(t.Context(), retry.Policy{}, func(ctx context.Context) (int, error) {
			var calls atomic.Int64
			return retry.Hedge(ctx, retry.HedgePolicy{}, func(ctx context.Context) (int, error) {
				if calls.Add(1) == 1 {
					return first(ctx)
				}
				return 0, retry.After(errDown, time.Hour)
			})
		})
		require.NoError(t, err)
	})
}

// A round tripper fetches a token with a hedge. The MaxRetryAfter of the request is not meant for that service.
func TestHedgeOfAnotherServiceKeepsItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withToken := roundTrip(func(req *http.Request) (*http.Response, error) {
			if _, err := retry.Hedge(req.Context(), retry.HedgePolicy{}, failing(retry.After(errDown, 2*time.Second))); err != nil {
				return nil, err
			}
			return responseWith(http.StatusOK, ""), nil
		})
		resp, err := retry.RoundTripper(retry.Policy{MaxRetryAfter: time.Second}, withToken).RoundTrip(request(t, http.MethodGet, ""))
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
	})
}
