package httpwrap_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/httpwrap"
)

// watch returns the wrapped body, and a channel that gets each end of its call.
func watch(ctx context.Context, body io.ReadCloser) (io.ReadCloser, chan error) {
	ends := make(chan error, 10)
	resp := &http.Response{StatusCode: http.StatusOK, Body: body}
	httpwrap.OnBodyEnd(ctx, resp, func(err error) { ends <- err })
	return resp.Body, ends
}

func TestCallerHasAGracePeriodAfterItsContext(t *testing.T) {
	for ending, grace := range map[error]time.Duration{context.Canceled: 10 * time.Millisecond, context.DeadlineExceeded: time.Second} {
		for name, test := range map[string]struct {
			after time.Duration
			reads bool
			want  error
		}{
			"Read in time":  {grace - 1, true, ending},
			"Close in time": {grace - 1, false, nil},
			"late Read":     {grace + 1, true, httpwrap.ErrAbandoned},
			"late Close":    {grace + 1, false, httpwrap.ErrAbandoned},
		} {
			t.Run(ending.Error()+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					defer cancel()
					body, ends := watch(ctx, file{failing{ending}})
					if ending == context.Canceled {
						time.AfterFunc(time.Minute, cancel)
					}
					<-ctx.Done()
					time.Sleep(test.after)
					if test.reads {
						_, err := io.ReadAll(body)
						require.Equal(t, ending, err)
					}
					require.NoError(t, body.Close())
					time.Sleep(time.Minute)
					require.Len(t, ends, 1)
					require.Equal(t, test.want, <-ends)
				})
			})
		}
	}
}

func TestBodyThatIgnoresItsContextStaysReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r, w := io.Pipe()
		body, ends := watch(ctx, r)
		go func() {
			<-ends // while the Read is running
			_, _ = io.WriteString(w, "late")
			_ = w.Close()
		}()
		text, err := io.ReadAll(body)
		require.NoError(t, err)
		require.Equal(t, "late", string(text))
	})
}

// WebSocket clients limit only the handshake with their context.
func TestUpgradedConnectionOutlivesItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		connection, _ := net.Pipe()
		body, ends := watch(ctx, connection)
		cancel()
		time.Sleep(time.Minute)
		require.Empty(t, ends)
		require.NoError(t, body.Close())
		require.NoError(t, <-ends)
	})
}

// A watchedContext records whether a function waits for it. It never calls that function.
type watchedContext struct {
	context.Context
	watched bool
}

func (c *watchedContext) AfterFunc(func()) func() bool {
	c.watched = true
	return func() bool {
		c.watched = false
		return true
	}
}

func TestEndedCallLeavesNothingInItsContext(t *testing.T) {
	for name, end := range map[string]func(io.ReadCloser){
		"read":   func(body io.ReadCloser) { _, _ = io.ReadAll(body) },
		"closed": func(body io.ReadCloser) { _ = body.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			ctx := &watchedContext{Context: t.Context()}
			body, _ := watch(ctx, file{strings.NewReader("x")})
			require.True(t, ctx.watched)
			end(body)
			require.False(t, ctx.watched)
		})
	}
}
