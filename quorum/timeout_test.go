package quorum

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Whatever has used a lazyTimeout before, it ends like the context that it stands for.
func TestLazyTimeoutEndsLikeWithDeadline(t *testing.T) {
	for _, use := range []string{"none", "Err", "Done", "child"} {
		for _, end := range []string{"none", "cancel", "deadline", "parent"} {
			t.Run("use="+use+"/end="+end, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { compareLazyTimeout(t, use, end) })
			})
		}
	}
}

func compareLazyTimeout(t *testing.T, use, end string) {
	parent, closeParent := context.WithCancelCause(context.Background())
	defer closeParent(nil)
	lazy := &lazyTimeout{parent: parent, deadline: time.Now().Add(time.Second)}
	want, cancel := context.WithDeadline(parent, lazy.deadline)
	defer cancel()

	var got context.Context = lazy
	switch use {
	case "Err":
		require.NoError(t, lazy.Err())
		require.Nil(t, lazy.ctx, "Err needs no timer")
	case "Done":
		require.NotNil(t, lazy.Done())
	case "child":
		child, cancelChild := context.WithCancel(lazy)
		defer cancelChild()
		got = child
	}
	time.Sleep(time.Second - time.Nanosecond)
	switch end {
	case "cancel":
		cancel()
		lazy.cancel()
	case "deadline":
		time.Sleep(time.Nanosecond)
		synctest.Wait()
	case "parent":
		closeParent(ErrClosed)
	}

	require.Equal(t, want.Err(), got.Err())
	require.Equal(t, context.Cause(want), context.Cause(got))
	select {
	case <-got.Done():
		require.Error(t, want.Err())
	default:
		require.NoError(t, want.Err())
	}
}

func TestPooledTimersAreNeitherEarlyNorLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var timers timerPool
		for _, held := range []time.Duration{0, time.Second, time.Hour} {
			earlier := timers.start(time.Second)
			time.Sleep(held)
			timers.stop(earlier)

			began := time.Now()
			timer := timers.start(time.Minute)
			<-timer.C
			require.Equal(t, time.Minute, time.Since(began))
			timers.stop(timer)
		}
	})
}

// Debug logs and mocks print their arguments.
func TestContextCanBePrintedWhileItEnds(t *testing.T) {
	ctx := &lazyTimeout{parent: t.Context()}
	var ending sync.WaitGroup
	defer ending.Wait()
	ending.Go(ctx.cancel)
	require.Equal(t, "quorum.lazyTimeout", fmt.Sprint(ctx))
}
