package httpwrap_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/httpwrap"
)

// A drainingBody waits for the rest of its response in Close, unless the request is cancelled.
type drainingBody struct {
	io.Reader
	ctx  context.Context
	rest time.Duration
}

func (b drainingBody) Close() error {
	select {
	case <-time.After(b.rest):
		return nil
	case <-b.ctx.Done():
		return b.ctx.Err()
	}
}

func TestCloseCancelsLastOnlyIfThatCanSaveTheConnection(t *testing.T) {
	const short, limit = 99 * time.Millisecond, 100 * time.Millisecond
	for name, test := range map[string]struct {
		protoMajor  int
		read        int64 // the server sends two bytes and stalls
		rest, takes time.Duration
		want        error
	}{
		"unread":        {protoMajor: 1, rest: short, takes: short},
		"partly read":   {protoMajor: 1, read: 1, rest: short, takes: short},
		"endless":       {protoMajor: 1, rest: time.Hour, takes: limit, want: context.Canceled},
		"during a Read": {protoMajor: 1, read: 3, rest: short, want: context.Canceled},
		"HTTP2":         {protoMajor: 2, read: 1, rest: short, want: context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				stalled, _ := io.Pipe()
				defer stalled.Close()
				body := drainingBody{io.MultiReader(strings.NewReader("ab"), stalled), ctx, test.rest}
				resp := &http.Response{StatusCode: http.StatusOK, ProtoMajor: test.protoMajor, Body: body}
				httpwrap.CancelAfterBody(resp, cancel)
				go io.CopyN(io.Discard, resp.Body, test.read)
				synctest.Wait()
				require.NoError(t, ctx.Err())

				start := time.Now()
				require.Equal(t, test.want, resp.Body.Close())
				require.Equal(t, test.takes, time.Since(start))
				require.Error(t, ctx.Err())
			})
		})
	}
}

func TestLastReadCancelsTheRequest(t *testing.T) {
	for _, last := range []error{io.EOF, io.ErrUnexpectedEOF} {
		t.Run(last.Error(), func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			resp := &http.Response{StatusCode: http.StatusOK, ProtoMajor: 1, Body: file{failing{last}}}
			httpwrap.CancelAfterBody(resp, cancel)
			_, err := resp.Body.Read(make([]byte, 1))
			require.Equal(t, last, err)
			require.Error(t, ctx.Err())
		})
	}
}
