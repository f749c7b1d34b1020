package httpwrap_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/httpwrap"
)

// connectTo returns a transport whose connections are served by serve.
func connectTo(serve func(net.Conn)) httpwrap.Next {
	return httpwrap.NewNext(&http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serve(server)
		return client, nil
	}})
}

type trickle struct{}

func (trickle) Read([]byte) (int, error) {
	time.Sleep(300 * time.Millisecond)
	return 1, nil
}

func TestTimeoutOfAnUploadBlamesTheSlowSide(t *testing.T) {
	for name, test := range map[string]struct {
		source      io.Reader
		serverReads int64
		want        callerror.Reason
	}{
		"slow source":            {trickle{}, 1 << 20, callerror.Rejected},
		"server stops reading":   {strings.NewReader(strings.Repeat("x", 1<<17)), 1000, callerror.TimedOut},
		"server does not answer": {io.LimitReader(trickle{}, 2), 1 << 20, callerror.TimedOut},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, "POST", "http://shop/", file{test.source})
			require.NoError(t, err)
			_, err = connectTo(func(c net.Conn) { _, _ = io.CopyN(io.Discard, c, test.serverReads) }).Send(req)
			require.Equal(t, test.want, callerror.Of(ctx, err), name)
			require.True(t, os.IsTimeout(err), name)
			time.Sleep(time.Second) // the last Read ends
		})
	}
}

func TestServerThatClosesBeforeTheHeaderIsBlamed(t *testing.T) {
	req := httptest.NewRequest("GET", "http://shop/", nil)
	req.Header.Set("Cookie", strings.Repeat("x", 8000))
	_, err := connectTo(func(c net.Conn) { _ = c.Close() }).Send(req)
	require.Equal(t, callerror.Failed, callerror.Of(t.Context(), err))
}

func (f failing) RoundTrip(*http.Request) (*http.Response, error) { return nil, f.err }

func TestTextOfAnErrorDecidesNothing(t *testing.T) {
	next := httpwrap.NewNext(failing{errors.New(`status 500: unsupported protocol scheme "s3", invalid Host header`)})
	for _, target := range []string{"http://shop/", "s3://bucket/"} {
		_, err := next.Send(httptest.NewRequest("POST", target, nil))
		require.Equal(t, callerror.Failed, callerror.Of(t.Context(), err), target)
	}
}

func TestEmptyResponseKeepsItsTrailer(t *testing.T) {
	proceed := make(chan struct{}, 1)
	server := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/none" {
			return
		}
		if r.URL.Path == "/announced" {
			w.Header().Set("Trailer", "Result")
		}
		w.Header().Set("Content-Length", "0")
		w.(http.Flusher).Flush()
		<-proceed
		w.Header().Set(http.TrailerPrefix+"Result", "done")
	})
	for path, want := range map[string]string{"/announced": "done", "/unannounced": "done", "/none": ""} {
		resp, err := server.Client().Get(server.URL + path)
		require.NoError(t, err)
		canceled := false
		httpwrap.CancelAfterBody(resp, func() { canceled = true })
		assert.Equal(t, want == "", canceled, path)
		if want != "" {
			proceed <- struct{}{}
		}
		_, err = io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, want, resp.Trailer.Get("Result"), path)
		require.True(t, canceled, path)
	}
}
