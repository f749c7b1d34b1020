package postgres

import (
	"context"
	"database/sql/driver"
	"errors"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

// The tests that need a server are in verify/postgres.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// An unreachable is a connector that returns err. Without one, it blocks until its context ends.
type unreachable struct {
	driver.Connector
	err     error
	dialing atomic.Int64
	closed  bool
}

func (u *unreachable) Connect(ctx context.Context) (driver.Conn, error) {
	if u.err != nil {
		return nil, u.err
	}
	u.dialing.Add(1)
	defer u.dialing.Add(-1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func (u *unreachable) Close() error {
	u.closed = true
	return nil
}

func TestNewRejectsInvalidArguments(t *testing.T) {
	_, err := New(nil, Config{})
	require.ErrorIs(t, err, ErrInvalid)
	for _, conns := range []int{-1, 1} {
		_, err = New(&unreachable{}, Config{MaxConns: conns})
		require.ErrorIs(t, err, ErrInvalid)
		require.ErrorContains(t, err, "at least 2")
	}
}

func TestHalfOfTheConnectionsAreReservedAndCloseEndsAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &unreachable{}
		store, err := New(server, Config{})
		require.NoError(t, err)
		requireDialing := func(want int64) {
			t.Helper()
			synctest.Wait()
			require.Equal(t, want, server.dialing.Load())
		}
		requireDialing(0)
		ctx, cancel := context.WithCancel(t.Context())
		for range 50 {
			go func() { _, _ = store.Claim(ctx, "key", []byte("claim"), time.Minute) }()
		}
		requireDialing(4)
		for range 50 {
			go func() { _, _ = store.Replace(ctx, "key", []byte("claim"), nil, 0) }()
		}
		requireDialing(8)

		cancel()
		began := time.Now()
		require.NoError(t, store.Close())
		require.Zero(t, time.Since(began))
		requireDialing(0)
		require.False(t, server.closed, "the connector belongs to the caller")
		require.NoError(t, store.Close())
		require.Error(t, store.Wait(t.Context(), "key", []byte("claim")))
	})
}

func TestAnOutageIsLoggedOnceAMinute(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	refused := errors.New("connection refused")
	synctest.Test(t, func(t *testing.T) {
		store, err := New(&unreachable{err: refused}, Config{})
		require.NoError(t, err)
		for range 150 {
			_, err := store.Claim(t.Context(), "key", []byte("claim"), time.Minute)
			require.ErrorIs(t, err, refused)
			time.Sleep(time.Second)
		}
		require.NoError(t, store.Close())
	})
	require.Equal(t, 3, strings.Count(logged.String(), refused.Error()))
}

func TestTheCauseOfAResponseThatIsNotSavedIsLoggedOnce(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	full := errors.New("too many clients")
	store, err := New(&unreachable{err: full}, Config{})
	require.NoError(t, err)
	for range 100 {
		require.ErrorIs(t, save(store, time.Minute), full)
	}
	require.NoError(t, store.Close())
	require.Equal(t, 1, strings.Count(logged.String(), full.Error()))
}

// A lateDriver reads the values of a statement only when the test lets it.
type lateDriver struct {
	driver.Connector
	driver.Conn
	resume chan struct{}
	sent   chan string
}

func (d lateDriver) Connect(context.Context) (driver.Conn, error) { return d, nil }

func (lateDriver) Close() error { return nil }

func (d lateDriver) QueryContext(_ context.Context, statement string, args []driver.NamedValue) (driver.Rows, error) {
	if statement != sweepSQL {
		<-d.resume
		var values []byte
		for _, arg := range args[1:] { // the first one is the key
			value, _ := arg.Value.([]byte)
			values = append(values, value...)
		}
		d.sent <- string(values)
	}
	return nil, context.Canceled
}

func TestValuesMayBeReusedAfterATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := lateDriver{resume: make(chan struct{}), sent: make(chan string)}
		store, err := New(late, Config{})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		values := []byte("abcd")
		var calls sync.WaitGroup
		calls.Go(func() { _, _ = store.Claim(ctx, "key", values[:1], time.Hour) })
		calls.Go(func() { _, _ = store.Replace(ctx, "key", values[1:2], values[2:3], time.Hour) })
		calls.Go(func() { _, _ = store.Replace(ctx, "key", values[3:], nil, 0) })
		calls.Wait()
		clear(values)
		close(late.resume)
		sent := []string{<-late.sent, <-late.sent, <-late.sent}
		require.NoError(t, store.Close())
		require.ElementsMatch(t, []string{"a", "bc", "d"}, sent)
	})
}
