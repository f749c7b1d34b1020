package retry_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/retry"
)

// failedBodies are the bodies of responses with status 503.
var failedBodies = map[string]struct {
	text   string
	stalls bool
}{
	"short":   {text: "busy"},
	"long":    {text: strings.Repeat("x", 300<<10)},
	"stalled": {text: "bu", stalls: true},
}

func unavailable(req *http.Request, kind string) *http.Response {
	var r io.Reader = strings.NewReader(failedBodies[kind].text)
	if failedBodies[kind].stalls {
		r = io.MultiReader(r, &blockedReader{ctx: req.Context()})
	}
	return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: io.NopCloser(r)}
}

func TestFailedResponseMakesRoomForTheNextCall(t *testing.T) {
	for kind := range failedBodies {
		for _, takes := range []time.Duration{0, 200 * time.Millisecond} { // before and after the hedge begins
			synctest.Test(t, func(t *testing.T) {
				bulkhead, err := breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: 1})
				require.NoError(t, err)
				calls := 0
				next := breaker.RoundTripper(bulkhead, roundTrip(func(req *http.Request) (*http.Response, error) {
					if calls++; calls%2 == 0 {
						return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
					}
					time.Sleep(takes)
					return unavailable(req, kind), nil
				}))
				for _, transport := range []http.RoundTripper{
					retry.HedgeRoundTripper(retry.HedgePolicy{}, next),
					retry.RoundTripper(retry.Policy{Backoff: retry.Constant(0)}, next),
				} {
					client := http.Client{Transport: transport, Timeout: 500 * time.Millisecond}
					resp, err := client.Do(request(t, http.MethodGet, ""))
					require.NoError(t, err, kind)
					require.Equal(t, http.StatusOK, resp.StatusCode, kind)
					require.NoError(t, resp.Body.Close())
				}
			})
		}
	}
}

func TestFailedResponseIsReturnedIfTheHedgeIsRejected(t *testing.T) {
	for kind, sent := range failedBodies {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			transport := retry.HedgeRoundTripper(retry.HedgePolicy{}, roundTrip(func(req *http.Request) (*http.Response, error) {
				if calls++; calls > 1 {
					return nil, breaker.ErrFull
				}
				return unavailable(req, kind), nil
			}))
			resp, err := transport.RoundTrip(request(t, http.MethodGet, ""))
			require.NoError(t, err)
			defer resp.Body.Close()
			require.Equal(t, http.StatusServiceUnavailable, resp.StatusCode)
			data, err := io.ReadAll(resp.Body)
			if kind == "short" {
				require.NoError(t, err)
				require.Equal(t, sent.text, string(data))
				return
			}
			require.ErrorContains(t, err, "256 KiB and 100ms", kind)
			require.NotEmpty(t, data, kind)
		})
	}
}

// A contextErrorBody returns the error of its request's context from Close.
type contextErrorBody struct {
	io.Reader
	req *http.Request
}

func (b contextErrorBody) Close() error { return b.req.Context().Err() }

// From Go 1.27 on, the transport then keeps the connection.
func TestUnreadBodyIsClosedBeforeItsRequestIsCancelled(t *testing.T) {
	var sent *http.Request
	next := roundTrip(func(req *http.Request) (*http.Response, error) {
		sent = req
		return &http.Response{StatusCode: http.StatusOK, ProtoMajor: 1, Body: contextErrorBody{strings.NewReader("x"), req}}, nil
	})
	for name, transport := range map[string]http.RoundTripper{
		"retry":          retry.RoundTripper(retry.Policy{}, next),
		"AttemptTimeout": retry.RoundTripper(retry.Policy{AttemptTimeout: time.Second}, next),
		"hedge":          retry.HedgeRoundTripper(retry.HedgePolicy{}, next),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				resp, err := transport.RoundTrip(request(t, http.MethodGet, ""))
				require.NoError(t, err)
				require.NoError(t, resp.Body.Close())
				require.Error(t, sent.Context().Err())
			})
		})
	}
}
