package raft

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFullWindowIsNamedInTheError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w sessionWindow
		start := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, _, err := w.startCommand(ctx)
			return err
		}
		for range MaxOutstanding {
			require.NoError(t, start())
		}
		err := start()
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "window of 64 commands is full")
		w.endCommand(1)
		require.NoError(t, start(), "a caller that has left takes no place")
	})
}
