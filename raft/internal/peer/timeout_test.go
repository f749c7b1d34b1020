package peer

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTimeoutsOfLargeRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const s = time.Second
		ctx := t.Context()
		require.Equal(t, 3*s, transferTimeout(ctx, s))
		require.Equal(t, 12*s, transferTimeout(ctx, 8*s))
		require.Equal(t, 20*s, transferTimeout(ctx, 20*s))
		require.Equal(t, 12*s, attemptTimeout(ctx, 4*s, 0))
		require.Equal(t, 16*s, attemptTimeout(ctx, 4*s, 2))
		require.Equal(t, 4*s, attemptTimeout(WithSmallBodies(ctx), 4*s, 0))
		near, cancel := context.WithTimeout(ctx, 10*s)
		defer cancel()
		require.Equal(t, 4*s, attemptTimeout(near, 4*s, 0))
	})
}
