package retry_test

import (
	"context"
	"crypto/tls"
	"database/sql"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

var oneSecond = retry.Policy{AttemptTimeout: time.Second, Backoff: noWait}

func TestOpenKeepsTheContextUntilRelease(t *testing.T) {
	type call = func(context.Context) (int, error)
	for name, open := range map[string]func(context.Context, call) (int, context.CancelFunc, error){
		"Open": func(ctx context.Context, f call) (int, context.CancelFunc, error) {
			return retry.Open(ctx, oneSecond, f)
		},
		"OpenHedged": func(ctx context.Context, f call) (int, context.CancelFunc, error) {
			return retry.OpenHedged(ctx, retry.HedgePolicy{}, f)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			contexts := make(chan context.Context, 2)
			value, release, err := open(t.Context(), func(ctx context.Context) (int, error) {
				_, hasDeadline := ctx.Deadline()
				assert.False(t, hasDeadline, name)
				if contexts <- ctx; len(contexts) == 1 {
					<-ctx.Done()
				}
				return 7, ctx.Err()
			})
			require.NoError(t, err, name)
			require.Equal(t, 7, value, name)
			time.Sleep(time.Hour)
			first, second := <-contexts, <-contexts
			require.Error(t, first.Err(), name)
			require.NoError(t, second.Err(), name)
			release()
			require.ErrorIs(t, second.Err(), context.Canceled, name)

			_, release, err = open(t.Context(), func(ctx context.Context) (int, error) {
				contexts <- ctx
				return 0, retry.Permanent(errDown)
			})
			require.ErrorIs(t, err, errDown, name)
			require.Error(t, (<-contexts).Err(), name)
			release()
		})
	}
}

// A lifetime describes the context of a successful attempt.
type lifetime struct{ hadDeadline, outlivesCall bool }

func lifetimeOf[T any](t *testing.T, value T) (l lifetime) {
	parent, cancel := context.WithCancel(t.Context())
	var attempt context.Context
	_, err := retry.Do(parent, retry.Policy{AttemptTimeout: time.Hour}, func(ctx context.Context) (T, error) {
		_, l.hadDeadline = ctx.Deadline()
		attempt = ctx
		return value, nil
	})
	require.NoError(t, err)
	l.outlivesCall = attempt.Err() == nil
	cancel()
	<-attempt.Done()
	require.ErrorIs(t, attempt.Err(), context.Canceled)
	return l
}

func TestPlainDataGetsTheDeadline(t *testing.T) {
	type reply struct {
		Value any
		Err   error
	}
	want := lifetime{hadDeadline: true}
	require.Equal(t, want, lifetimeOf[any](t, "text"))
	require.Equal(t, want, lifetimeOf[any](t, nil))
	require.Equal(t, want, lifetimeOf[fmt.Stringer](t, time.Second))
	require.Equal(t, want, lifetimeOf(t, reply{1, errDown}))
	require.Equal(t, want, lifetimeOf(t, &reply{}))
	require.Equal(t, want, lifetimeOf(t, map[string]any{}))
}

func TestDoKeepsTheContextOfStreams(t *testing.T) {
	require.Equal(t, lifetime{outlivesCall: true}, lifetimeOf(t, &struct{ *sql.Tx }{}))
	require.True(t, lifetimeOf[any](t, &closer{}).outlivesCall)
	require.True(t, lifetimeOf(t, struct{ Value any }{&closer{}}).outlivesCall)
	require.False(t, lifetimeOf(t, struct{ hook func() }{hook: nil}).outlivesCall)
	require.False(t, lifetimeOf(t, &struct{ Hook func() }{}).outlivesCall)
	require.False(t, lifetimeOf(t, object{}).outlivesCall)
	require.False(t, lifetimeOf[io.Closer](t, (*closer)(nil)).outlivesCall)
}

// The race detector fails this test if Do reads a reader or plain data.
func TestResultMayChangeDuringTheCall(t *testing.T) {
	shared := &object{}
	var writer sync.WaitGroup
	writer.Go(func() { shared.Size, shared.Body = 1, &closer{} })
	require.True(t, lifetimeOf(t, shared).outlivesCall)
	job := &struct{ Err error }{}
	writer.Go(func() { job.Err = errDown })
	require.False(t, lifetimeOf(t, job).outlivesCall)
	writer.Wait()
}

// A countingContext counts the contexts that it keeps in memory.
type countingContext struct {
	context.Context
	children atomic.Int64
}

func (c *countingContext) Value(any) any { return nil }

func (c *countingContext) AfterFunc(func()) func() bool {
	c.children.Add(1)
	return func() bool { c.children.Add(-1); return true }
}

func TestFinishedCallsLeaveNothingInTheirContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := &countingContext{Context: t.Context()}
		_, release, err := retry.Open(ctx, oneSecond, subscribe)
		require.NoError(t, err)
		require.EqualValues(t, 1, ctx.children.Load())
		release()

		cached := func(context.Context) (*object, error) { return &object{Body: &closer{}}, nil }
		_, err = retry.Do(ctx, oneSecond, cached)
		require.NoError(t, err)
		_, err = retry.Hedge(ctx, retry.HedgePolicy{}, cached)
		require.NoError(t, err)
		require.Zero(t, ctx.children.Load())
	})
}

func TestLateResultThatOnlyTheCallerCanCloseIsReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := &object{Body: &closer{}}
		got, err := retry.Do(t.Context(), oneSecond, func(ctx context.Context) (*object, error) {
			<-ctx.Done()
			return late, nil
		})
		require.NoError(t, err)
		require.Same(t, late, got)
	})
}

func TestHedgeSurvivesTheValuesOfFailedDials(t *testing.T) {
	for _, conn := range []net.Conn{(*tls.Conn)(nil), &struct{ net.Conn }{}} {
		_, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, func(context.Context) (net.Conn, error) { return conn, errDown })
		require.ErrorIs(t, err, errDown)
	}
}

func TestStreamInAnInterfaceFieldKeepsItsContext(t *testing.T) {
	type envelope struct{ Value any }
	type call = func(context.Context) (*envelope, error)
	for name, do := range map[string]func(context.Context, call) (*envelope, error){
		"Do": func(ctx context.Context, f call) (*envelope, error) {
			return retry.Do(ctx, retry.Policy{AttemptTimeout: time.Hour}, f)
		},
		"Hedge": func(ctx context.Context, f call) (*envelope, error) {
			return retry.Hedge(ctx, retry.HedgePolicy{Attempts: 1}, f)
		},
	} {
		rest := make(chan struct{})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			assert.NoError(t, http.NewResponseController(w).Flush())
			<-rest
			_, _ = w.Write(make([]byte, 1<<20))
		}))
		t.Cleanup(server.Close)
		got, err := do(t.Context(), func(ctx context.Context) (*envelope, error) {
			request, _ := http.NewRequestWithContext(context.WithValue(ctx, envelope{}, 1), http.MethodGet, server.URL, nil)
			response, err := server.Client().Do(request)
			return &envelope{response}, err
		})
		close(rest)
		require.NoError(t, err, name)
		response := got.Value.(*http.Response)
		_, err = io.Copy(io.Discard, response.Body)
		require.NoError(t, err, name)
		require.NoError(t, response.Body.Close())
	}
}
