package admin

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A part blocks if its status needs a lock that a slow call holds. A restart would only add to the load.
func TestABlockedPartCountsAsAliveForAServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		release := make(chan struct{})
		defer close(release)
		h, err := New(Config{}, newPart("blocked", true, source{stopped: func() error { calls.Add(1); <-release; return nil }}))
		require.NoError(t, err)
		isAlive := func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			defer func() { require.Equal(t, time.Second, time.Since(began)) }()
			return h.PartsAlive(ctx)
		}
		for range 20 {
			require.True(t, isAlive())
		}
		require.EqualValues(t, 1, calls.Load(), "the probes share one call")

		require.NoError(t, h.Add(newPart("stopped", true, source{stopped: func() error { return errors.New("the disk has failed") }})))
		require.False(t, isAlive(), "the blocked part hides no other")
	})
}
