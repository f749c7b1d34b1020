package wait_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/wait"
)

func TestSleepEndsWithTheTimeOrTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		require.NoError(t, wait.Sleep(ctx, time.Second))
		require.True(t, wait.Slept(ctx, time.Second))
		require.Equal(t, 2*time.Second, time.Since(start))

		require.ErrorIs(t, wait.Sleep(ctx, time.Hour), context.DeadlineExceeded)
		require.Equal(t, time.Minute, time.Since(start))
		for range 100 { // both cases of the select are ready
			require.False(t, wait.Slept(ctx, 0))
		}
	})
}

func TestWakeKeepsOneSignalAndDoesNotBlock(t *testing.T) {
	c := make(chan struct{}, 1)
	wait.Wake(c)
	wait.Wake(c)
	require.Len(t, c, 1)
}

func TestAnnounceWakesOnlyEarlierWaiters(t *testing.T) {
	var change wait.Change
	change.Announce()
	first, second := change.Next(), change.Next()
	require.False(t, isClosed(first))

	change.Announce()
	require.True(t, isClosed(first))
	require.True(t, isClosed(second))
	require.False(t, isClosed(change.Next()))
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
