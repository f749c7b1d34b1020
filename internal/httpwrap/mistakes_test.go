package httpwrap_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/httpwrap"
)

// The transports for HTTP/1 and HTTP/2 refuse different requests.
func TestRequestsThatATransportRefuses(t *testing.T) {
	handler := func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }
	http1, http2 := httptest.NewServer(http.HandlerFunc(handler)), serve(t, handler)
	defer http1.Close()
	type servers = []*httptest.Server
	both := servers{http1, http2}
	for name, test := range map[string]struct {
		servers servers
		change  func(*http.Request)
	}{
		"body too short":      {servers{http1}, func(r *http.Request) { r.ContentLength = 100 }},
		"body already read":   {servers{http1}, func(r *http.Request) { r.Body, r.GetBody = io.NopCloser(strings.NewReader("")), nil }},
		"file too short":      {servers{http1}, func(r *http.Request) { r.Body = file{strings.NewReader("x")} }},
		"body too long":       {servers{http2}, func(r *http.Request) { r.ContentLength = 2 }},
		"length without body": {servers{http1}, func(r *http.Request) { r.Body, r.GetBody = nil, nil }},
		"trailer value":       {both, func(r *http.Request) { r.Trailer = http.Header{"Sum": {"a\nb"}} }},
		"trailer name":        {both, func(r *http.Request) { r.Trailer, r.ContentLength = http.Header{"Content-Length": {"1"}}, -1 }},
		"relative path":       {servers{http2}, func(r *http.Request) { r.URL = r.URL.JoinPath("books") }},
		"opaque URL":          {servers{http2}, func(r *http.Request) { r.URL.Opaque = "books" }},
		"IDNA host":           {both, func(r *http.Request) { r.Host = "xn--ü.test" }},
		"query":               {both, func(r *http.Request) { r.URL.RawQuery = "q=a\nb" }},
		"Host":                {servers{http2}, func(r *http.Request) { r.Host = "a b" }},
		"Connection":          {servers{http2}, func(r *http.Request) { r.Header.Set("Connection", "x") }},
		"Transfer-Encoding":   {servers{http2}, func(r *http.Request) { r.Header.Set("Transfer-Encoding", "x") }},
		"Upgrade":             {servers{http2}, func(r *http.Request) { r.Header.Set("Upgrade", "x") }},
		"header too large":    {servers{http2}, func(r *http.Request) { r.Header.Set("Cookie", strings.Repeat("x", 2<<20)) }},
		"unreadable file":     {both, func(r *http.Request) { r.Body = file{failing{errors.New("disk error")}} }},
		"unreadable reader":   {both, func(r *http.Request) { r.Body = io.NopCloser(failing{errors.New("disk error")}) }},
	} {
		t.Run(name, func(t *testing.T) {
			for _, server := range test.servers {
				resp, err := server.Client().Get(server.URL) // the client learns the limits of the server
				require.NoError(t, err)
				require.NoError(t, resp.Body.Close())
				req, err := http.NewRequestWithContext(t.Context(), "POST", server.URL, strings.NewReader("body"))
				require.NoError(t, err)
				test.change(req)
				_, err = httpwrap.NewNext(server.Client().Transport).Send(req)
				require.Equal(t, callerror.Rejected, callerror.Of(t.Context(), err), "%s: %v", resp.Proto, err)
			}
		})
	}
}

// closedConnection is a transport for HTTP/1 that does not say why it has closed the connection.
type closedConnection struct{}

func (closedConnection) RoundTrip(r *http.Request) (*http.Response, error) {
	_, _ = io.Copy(io.Discard, r.Body)
	return nil, &net.OpError{Op: "read", Err: net.ErrClosed}
}

func TestWrongLengthIsFoundWithoutItsError(t *testing.T) {
	for length, want := range map[int64]callerror.Reason{3: callerror.Rejected, 4: callerror.Failed, 5: callerror.Rejected} {
		for _, body := range []io.Reader{strings.NewReader("body"), file{strings.NewReader("body")}} {
			req := httptest.NewRequest("POST", "http://shop/", body)
			req.ContentLength = length
			_, err := httpwrap.NewNext(closedConnection{}).Send(req)
			require.Equal(t, want, callerror.Of(t.Context(), err), "%T of length %d", body, length)
		}
	}
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// The source of a body may change the trailer until the body ends, also after RoundTrip has returned.
func TestTrailerIsReadOnlyWhileTheSourceCannotChangeIt(t *testing.T) {
	for name, test := range map[string]struct {
		before, during string // the values in the trailer
		bodyEnds       bool
		want           callerror.Reason
	}{
		"invalid from the start":         {"a\nb", "4", false, callerror.Rejected},
		"invalid before the body ends":   {"", "a\nb", false, callerror.Failed},
		"invalid at the end of the body": {"", "a\nb", true, callerror.Rejected},
		"valid at the end of the body":   {"", "4", true, callerror.Failed},
	} {
		t.Run(name, func(t *testing.T) {
			req := httptest.NewRequest("PUT", "http://shop/", file{strings.NewReader("body")})
			req.Trailer = http.Header{"Size": {test.before}}
			_, err := httpwrap.NewNext(roundTripFunc(func(r *http.Request) (*http.Response, error) {
				req.Trailer.Set("Size", test.during)
				require.Equal(t, req.Trailer, r.Trailer, "the transport needs the late values")
				if test.bodyEnds {
					_, _ = io.Copy(io.Discard, r.Body)
				}
				return nil, &net.OpError{Op: "write", Err: net.ErrClosed}
			})).Send(req)
			require.Equal(t, test.want, callerror.Of(t.Context(), err))
		})
	}
}

// The race detector fails this test if Send reads the trailer after the failure.
func TestSourceMaySetTheTrailerAfterAFailure(t *testing.T) {
	req := httptest.NewRequest("PUT", "http://shop/", file{strings.NewReader("body")})
	req.Trailer = http.Header{"Size": nil}
	var source sync.WaitGroup
	defer source.Wait()
	_, err := httpwrap.NewNext(roundTripFunc(func(*http.Request) (*http.Response, error) {
		source.Go(func() { req.Trailer.Set("Size", "0") })
		return nil, &net.OpError{Op: "write", Err: net.ErrClosed}
	})).Send(req)
	require.Equal(t, callerror.Failed, callerror.Of(t.Context(), err))
}

// The race detector fails this test if Send takes the end of the first body for the end of the trailer.
func TestSourceOfARepeatedBodyMaySetTheTrailer(t *testing.T) {
	req := httptest.NewRequest("PUT", "http://shop/", file{strings.NewReader("body")})
	req.Trailer = http.Header{"Size": nil}
	var source sync.WaitGroup
	defer source.Wait()
	req.GetBody = func() (io.ReadCloser, error) {
		source.Go(func() { req.Trailer.Set("Size", "0") })
		return http.NoBody, nil
	}
	_, err := httpwrap.NewNext(roundTripFunc(func(r *http.Request) (*http.Response, error) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = r.GetBody()
		return nil, &net.OpError{Op: "write", Err: net.ErrClosed}
	})).Send(req)
	require.Equal(t, callerror.Failed, callerror.Of(t.Context(), err))
}

// The web framework gin asserts this method without a check when it sends a stream.
func TestWriterKeepsCloseNotifyAndPush(t *testing.T) {
	var w http.ResponseWriter = httpwrap.NewStatusWriter(httptest.NewRecorder())
	require.Implements(t, (*http.Pusher)(nil), w)
	require.ErrorIs(t, w.(http.Pusher).Push("/", nil), http.ErrNotSupported)

	gone := make(chan bool)
	server := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w = httpwrap.NewStatusWriter(w)
		w.(http.Flusher).Flush()
		gone <- <-w.(interface{ CloseNotify() <-chan bool }).CloseNotify()
	})
	resp, err := server.Client().Get(server.URL)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.True(t, <-gone)
}
