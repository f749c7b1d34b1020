package redis_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit/redis"
)

func TestRefundGivesTokensBackUpToTheBurst(t *testing.T) {
	for n, want := range map[int]int{math.MinInt: 4, -1: 4, 0: 4, 1: 5, 6: 10, 7: 10, math.MaxInt: 10} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			s := hourly(t, emptyDatabase(t), 10, redis.Config{})
			take(t, s, 6)
			require.NoError(t, s.Refund(t.Context(), "k", n))
			require.Equal(t, want, take(t, s, 0).Remaining)
		})
	}
}

func TestRefundNeedsALiveContext(t *testing.T) {
	s := hourly(t, emptyDatabase(t), 10, redis.Config{})
	take(t, s, 6)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, s.Refund(ctx, "k", 1), context.Canceled)
	require.Equal(t, 4, take(t, s, 0).Remaining)
}

func TestBucketThatRelease10HasStoredTakesARefund(t *testing.T) {
	client := newClockedClient(t)
	const derived, id = "ratelimit:api:k#parley:{ratelimit:api:k}", "fe977dcbaba3db80"
	keys := []string{"ratelimit:api:k", derived + "owner", derived + "bucket:" + id, derived + "take:" + rand.Text()}
	require.NoError(t, client.Eval(t.Context(), readGolden(t, "release10/take.lua"), keys, 1, 720_000_000, 5, 5, id, 1001, "").Err())
	s := hourly(t, client, 5, redis.Config{Name: "api"})
	require.NoError(t, s.Refund(t.Context(), "k", 3))
	require.Equal(t, 2, remaining(t, s, "k"))
}
