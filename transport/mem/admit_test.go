package mem_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

// 64 of these requests fill a link.
var largest = make([]byte, 4<<20)

// A handler keeps its copy of the request after the caller has given up.
func TestRequestsAreBoundedByBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := mem.NewNetwork()
		a, b := join(t, network, "a"), join(t, network, "b")
		var started atomic.Int64
		release := make(chan struct{})
		b.Serve("s", func(context.Context, string, []byte) ([]byte, error) {
			started.Add(1)
			<-release
			return nil, nil
		})
		call := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := a.Call(ctx, "b", "s", largest)
			return err
		}
		for range 65 {
			assert.ErrorIs(t, call(), context.DeadlineExceeded)
		}
		err := call()
		close(release)
		require.ErrorIs(t, err, transport.ErrOverflow)
		require.ErrorContains(t, err, "268435456 bytes")
		require.EqualValues(t, 64, started.Load())
		synctest.Wait()
		require.NoError(t, call())
	})
}

func TestLargeCallsWaitForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := mem.NewNetwork()
		a, b := join(t, network, "a"), join(t, network, "b")
		var started atomic.Int64
		returns := make(chan struct{})
		b.Serve("s", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			started.Add(1)
			select {
			case <-returns:
			case <-ctx.Done():
			}
			return nil, nil
		})
		results := make(chan error, 70)
		for range cap(results) {
			go func() {
				_, err := a.Call(t.Context(), "b", "s", largest)
				results <- err
			}()
		}
		synctest.Wait()
		require.EqualValues(t, 64, started.Load())

		start := time.Now()
		_, err := a.Call(t.Context(), "b", "other", make([]byte, 1000))
		require.ErrorIs(t, err, transport.ErrNoService, "a small call does not wait")
		returns <- struct{}{}
		require.NoError(t, <-results)
		synctest.Wait()
		require.EqualValues(t, 65, started.Load())

		require.NoError(t, a.Close())
		for range cap(results) - 1 {
			require.ErrorIs(t, <-results, transport.ErrClosed)
		}
		require.Zero(t, time.Since(start))
	})
}

func TestHandlersThatFillALinkCanCallOverIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := join(t, mem.NewNetwork(), "a")
		a.Serve("inner", func(context.Context, string, []byte) ([]byte, error) { return nil, nil })
		a.Serve("outer", func(ctx context.Context, _ string, request []byte) ([]byte, error) {
			time.Sleep(time.Millisecond)
			return a.Call(ctx, "a", "inner", request[:1<<20])
		})
		start := time.Now()
		var callers sync.WaitGroup
		for range 80 {
			callers.Go(func() {
				_, err := a.Call(t.Context(), "a", "outer", largest)
				assert.NoError(t, err)
			})
		}
		callers.Wait()
		require.Less(t, time.Since(start), 5*time.Second)
	})
}
