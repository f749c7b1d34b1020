package retry_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// withEachRoundTripper runs a test in virtual time, for the retries and for the hedges.
func withEachRoundTripper(t *testing.T, test func(t *testing.T, wrap func(http.RoundTripper) http.RoundTripper)) {
	for name, wrap := range map[string]func(http.RoundTripper) http.RoundTripper{
		"retry": func(next http.RoundTripper) http.RoundTripper { return retry.RoundTripper(plain, next) },
		"hedge": func(next http.RoundTripper) http.RoundTripper {
			return retry.HedgeRoundTripper(retry.HedgePolicy{After: time.Second}, next)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, wrap) })
		})
	}
}

// postWithEmptyKey returns the request of a proxy whose caller has sent no key.
func postWithEmptyKey(t *testing.T) *http.Request {
	req := request(t, "POST", "10 EUR")
	req.Header.Set(retry.KeyHeader, "")
	return req
}

func TestSlowPostWithAnEmptyKeyIsSentOnce(t *testing.T) {
	withEachRoundTripper(t, func(t *testing.T, wrap func(http.RoundTripper) http.RoundTripper) {
		s := newServer(answer{status: 504, takes: time.Minute}, answer{status: 200})
		req := postWithEmptyKey(t)
		resp, err := wrap(s).RoundTrip(req)
		require.NoError(t, err)
		text(t, resp)
		require.Equal(t, []string{"10 EUR"}, s.received)
		require.Same(t, req, resp.Request)
		require.Contains(t, req.Header, retry.KeyHeader, "the request of the caller must not change")
	})
}

// http.Transport itself repeats a request with an empty key if a reused connection breaks.
func TestPostWithAnEmptyKeyIsSentOnceIfItsConnectionBreaks(t *testing.T) {
	withEachRoundTripper(t, func(t *testing.T, wrap func(http.RoundTripper) http.RoundTripper) {
		var received atomic.Int64
		breakSecondRequest := func(c net.Conn) {
			defer c.Close()
			for {
				req, err := http.ReadRequest(bufio.NewReader(c))
				if err != nil {
					return
				}
				_, _ = io.Copy(io.Discard, req.Body)
				if received.Add(1) == 2 {
					return
				}
				_, _ = io.WriteString(c, "HTTP/1.1 204 No Content\r\n\r\n")
			}
		}
		base := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go breakSecondRequest(server)
			return client, nil
		}}
		defer base.CloseIdleConnections()
		resp, err := wrap(base).RoundTrip(postWithEmptyKey(t))
		require.NoError(t, err)
		text(t, resp)
		synctest.Wait()

		_, err = wrap(base).RoundTrip(postWithEmptyKey(t))
		require.Error(t, err)
		require.EqualValues(t, 2, received.Load())
	})
}

func TestAnEmptyKeyHidesNoOtherKey(t *testing.T) {
	withEachRoundTripper(t, func(t *testing.T, wrap func(http.RoundTripper) http.RoundTripper) {
		inHeader := postWithEmptyKey(t)
		inHeader.Header.Set("X-Idempotency-Key", "k")
		inContext := postWithEmptyKey(t).WithContext(retry.WithKey(t.Context(), "k"))
		for header, req := range map[string]*http.Request{"X-Idempotency-Key": inHeader, retry.KeyHeader: inContext} {
			s := newServer(answer{err: errDown}, answer{status: 200})
			resp, err := wrap(s).RoundTrip(req)
			require.NoError(t, err, header)
			text(t, resp)
			require.Equal(t, http.Header{header: {"k"}}, s.requests[1].Header)
		}
	})
}
