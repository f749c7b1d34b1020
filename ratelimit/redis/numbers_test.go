package redis_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/extremes"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/redis"
)

func TestEveryAcceptedNumberWorks(t *testing.T) {
	client, _ := connect(t, redis.Config{})
	extremes.Subject[redis.Config]{
		Bases: []redis.Config{{Limit: ratelimit.Per(2, time.Hour), Burst: 5, Timeout: time.Minute}},
		Accepts: func(c redis.Config) bool {
			_, err := redis.New(client, c)
			return err == nil
		},
		Work:      takeTen,
		NotLimits: []string{"Limit.Period"},
	}.Try(t)
}

// takeTen returns how many of ten events are allowed. It then empties the bucket and asks for
// all of it, so that the script computes with its largest numbers.
func takeTen(t *testing.T, c redis.Config) (allowed int) {
	_, store := connect(t, c)
	isAllowed := func(n int) bool {
		d, err := store.Take(t.Context(), "k", n)
		if c.Timeout < time.Second && errors.Is(err, context.DeadlineExceeded) {
			return false // the server runs in real time
		}
		require.NoError(t, err)
		require.True(t, d.Remaining >= 0 && d.Remaining <= d.Burst, "%+v", d)
		require.True(t, d.RetryAfter >= 0 && d.Allowed == (d.RetryAfter == 0), "%+v", d)
		return d.Allowed
	}
	for range 10 {
		if isAllowed(1) {
			allowed++
		}
	}
	isAllowed(c.Burst - allowed)
	isAllowed(c.Burst)
	return allowed
}

func TestAnUnlimitedTimeoutLeavesNoKeysForGood(t *testing.T) {
	client, store := connect(t, redis.Config{Limit: ratelimit.Per(1, time.Minute), Timeout: math.MaxInt64})
	require.True(t, take(t, store, 1).Allowed)
	keys, err := client.Keys(t.Context(), "*"+t.Name()+"*").Result()
	require.NoError(t, err)
	require.Len(t, keys, 3, "the bucket, its owner, and the mark of the call")
	for _, key := range keys {
		millis, err := client.Do(t.Context(), "PTTL", key).Int64()
		require.NoError(t, err)
		require.Positive(t, millis, key)
		require.Less(t, millis, time.Hour.Milliseconds(), key)
	}
}
