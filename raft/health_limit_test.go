package raft

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCallsWaitOnlyForCallsToTheSameNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit, began := newCallLimit(1), time.Now()
		time.AfterFunc(2*time.Second, limit.wait(t.Context(), "a"))
		limit.wait(t.Context(), "b")()
		require.Zero(t, time.Since(began))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		limit.wait(ctx, "a")()
		require.Equal(t, time.Second, time.Since(began))

		limit.wait(t.Context(), "a")()
		require.Equal(t, 2*time.Second, time.Since(began))
		synctest.Wait()
		require.Empty(t, limit.nodes)
	})
}
