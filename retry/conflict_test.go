package retry_test

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/retry"
)

type layer = func(next http.RoundTripper) http.RoundTripper

func retrying(next http.RoundTripper) http.RoundTripper { return retry.RoundTripper(plain, next) }

func hedging(next http.RoundTripper) http.RoundTripper {
	return retry.HedgeRoundTripper(retry.HedgePolicy{}, next)
}

func hedgingInRetries(next http.RoundTripper) http.RoundTripper {
	return lb.AvoidTried(retrying(hedging(next)))
}

func retryingInHedges(next http.RoundTripper) http.RoundTripper {
	return hedging(retry.RoundTripper(retry.Policy{Backoff: noWait}, next))
}

var repeatingLayers = map[string]layer{
	"retry": retrying, "hedge": hedging, "hedges in retries": hedgingInRetries, "retries in hedges": retryingInHedges,
}

var (
	responseLost = answer{err: errDown}
	dialRefused  = answer{err: &net.OpError{Op: "dial", Err: errDown}}
)

func redirectWith(status int) answer {
	return answer{status: status, header: map[string]string{"Location": "/leader"}}
}

// requireStatus sends a request. A status of 0 stands for ErrConflict.
func requireStatus(t *testing.T, status int, through layer, req *http.Request, answers ...answer) {
	t.Helper()
	s := newServer(answers...)
	resp, err := (&http.Client{Transport: through(s)}).Do(req)
	if status == 0 {
		require.ErrorIs(t, err, retry.ErrConflict)
		require.False(t, retry.Retryable(err))
		var exhausted *retry.ExhaustedError
		require.ErrorAs(t, err, &exhausted)
		require.False(t, exhausted.NotSent())
	} else {
		require.NoError(t, err)
		require.Equal(t, status, resp.StatusCode)
		require.NoError(t, resp.Body.Close())
	}
	synctest.Wait()
	require.Len(t, s.requests, len(answers))
	for _, b := range s.bodies {
		require.NotZero(t, b.closed.Load())
	}
}

func TestConflictAfterAnUncertainAttemptIsAnError(t *testing.T) {
	for name, c := range map[string]struct {
		first        answer
		status, want int
	}{
		"lost response, 412": {responseLost, 412, 0},
		"lost response, 409": {responseLost, 409, 0},
		"502":                {answer{status: 502}, 412, 0},
		"503":                {answer{status: 503}, 409, 0},
		"429":                {answer{status: 429}, 412, 412},
		"refused dial":       {dialRefused, 412, 412},
		"success":            {responseLost, 200, 200},
		"not found":          {responseLost, 404, 404},
	} {
		for layerName, through := range repeatingLayers {
			t.Run(name+"/"+layerName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					requireStatus(t, c.want, through, request(t, "PUT", "2"), c.first, answer{status: c.status})
				})
			})
		}
	}
}

func TestOnlyAWriteWithoutAKeyConflictsWithItself(t *testing.T) {
	for name, c := range map[string]struct {
		method string
		header http.Header
		want   int
	}{
		"read":                 {"GET", http.Header{}, 412},
		"DELETE":               {"DELETE", http.Header{}, 0},
		"key":                  {"POST", http.Header{"Idempotency-Key": {"k"}}, 412},
		"other key":            {"PUT", http.Header{"X-Idempotency-Key": {"k"}}, 412},
		"key that is not sent": {"POST", http.Header{"Idempotency-Key": nil}, 0},
		"empty key":            {"PUT", http.Header{"Idempotency-Key": {""}}, 0},
	} {
		for layerName, through := range repeatingLayers {
			t.Run(name+"/"+layerName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					req := request(t, c.method, "")
					req.Header = c.header
					requireStatus(t, c.want, through, req, responseLost, answer{status: 412})
				})
			})
		}
	}
}

func TestUncertainAttemptCountsUntilTheWriteEnds(t *testing.T) {
	conflict, later := answer{status: 412}, answer{status: 409, header: map[string]string{"Retry-After": "1"}}
	slow := func(a answer) answer { a.takes = time.Second; return a }
	for name, c := range map[string]struct {
		through layer
		answers []answer
		want    int
	}{
		"first attempt":                     {retrying, []answer{conflict}, 412},
		"429 in between":                    {retrying, []answer{responseLost, {status: 429}, conflict}, 0},
		"server asks to come back":          {retrying, []answer{responseLost, later, {status: 200}}, 200},
		"last attempt asks to come back":    {retrying, []answer{responseLost, later, later}, 0},
		"redirects":                         {retrying, []answer{responseLost, redirectWith(307), redirectWith(308), conflict}, 0},
		"redirect alone":                    {retrying, []answer{redirectWith(307), conflict}, 412},
		"slow call loses its response":      {hedging, []answer{slow(responseLost), conflict}, 0},
		"slow call succeeds":                {hedging, []answer{slow(answer{status: 200}), conflict}, 200},
		"both calls conflict":               {hedging, []answer{slow(conflict), conflict}, 412},
		"redirect cancels the slow call":    {hedging, []answer{slow(answer{status: 200}), redirectWith(307), conflict}, 0},
		"hedge ends with 429":               {hedgingInRetries, []answer{{status: 502}, {status: 429}, conflict}, 0},
		"slow call succeeds beside a retry": {retryingInHedges, []answer{slow(answer{status: 200}), responseLost, conflict}, 200},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { requireStatus(t, c.want, c.through, request(t, "PUT", "2"), c.answers...) })
		})
	}
}

// Callers copy and log a header with code such as values[0].
func TestUncertainWriteLeavesTheHeaderAsItWasReceived(t *testing.T) {
	for name, through := range repeatingLayers {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(responseLost, answer{status: 404, header: map[string]string{"Server": "shop"}})
				resp, err := through(s).RoundTrip(request(t, "DELETE", ""))
				require.NoError(t, err)
				require.NoError(t, resp.Body.Close())
				require.Equal(t, http.Header{"Server": {"shop"}}, resp.Header)
			})
		})
	}
}

func TestConflictNamesBothAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := retrying(newServer(responseLost, answer{status: 412})).RoundTrip(request(t, "PUT", "2"))
		require.ErrorIs(t, err, errDown)
		require.EqualError(t, err, "retry: gave up after 2 attempts: conflict, but another attempt may have made the change "+
			"(status 412; read the data to find out): service is down")
	})
}

func TestDeadlineBesideAConflictLeavesTheWriteUncertain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s := newServer(answer{status: 200, takes: time.Hour}, answer{status: 412})
		_, err := hedging(s).RoundTrip(request(t, "PUT", "2").WithContext(ctx))
		require.ErrorIs(t, err, retry.ErrConflict)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

// The server has executed the POST, and answers with the address of its result.
func TestRequestThatFollowsARedirectCountsAsSent(t *testing.T) {
	for name, failure := range map[string]answer{"refused dial": dialRefused, "open breaker": {err: breaker.ErrOpen}} {
		for layerName, through := range repeatingLayers {
			t.Run(name+"/"+layerName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newServer(redirectWith(303), failure, failure, failure, failure, failure, failure)
					_, err := (&http.Client{Transport: through(s)}).Post("http://shop/", "text/plain", strings.NewReader("10 EUR"))
					require.ErrorIs(t, err, failure.err)
					var exhausted *retry.ExhaustedError
					require.ErrorAs(t, err, &exhausted)
					require.False(t, exhausted.NotSent())
					require.False(t, exhausted.Rejected())
				})
			})
		}
	}
}

func TestRedirectedPostIsRepeatedAfterARefusedDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requireStatus(t, 200, hedgingInRetries, request(t, "POST", "10 EUR"), redirectWith(307), dialRefused, answer{status: 200})
	})
}
