package redis_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/redis"
)

// connect returns a client and a Store whose name is that of the test.
func connect(t testing.TB, config redis.Config) (*goredis.Client, *redis.Store) {
	t.Helper()
	client := goredis.NewClient(&goredis.Options{Addr: address, PoolSize: 20})
	t.Cleanup(func() { _ = client.Close() })
	if config.Name == "" {
		config.Name = t.Name()
	}
	keys, err := client.Keys(t.Context(), "ratelimit:"+config.Name+":*").Result()
	require.NoError(t, err)
	if len(keys) > 0 { // from an earlier run of the test, with -count
		require.NoError(t, client.Del(t.Context(), keys...).Err())
	}
	store, err := redis.New(client, config)
	require.NoError(t, err)
	return client, store
}

func take(t testing.TB, s ratelimit.Store, n int) ratelimit.Decision {
	t.Helper()
	d, err := s.Take(t.Context(), "k", n)
	require.NoError(t, err)
	return d
}

func TestTakeTakesAllTokensOrNone(t *testing.T) {
	limit := ratelimit.Per(1, time.Hour)
	_, s := connect(t, redis.Config{Limit: limit, Burst: 10})
	require.Equal(t, ratelimit.Decision{Allowed: true, Remaining: 3, Limit: limit, Burst: 10, Policy: t.Name()}, take(t, s, 7))
	d := take(t, s, 5)
	require.False(t, d.Allowed)
	require.Equal(t, 3, d.Remaining)
	require.InDelta(t, 2*time.Hour, d.RetryAfter, float64(10*time.Second))
	require.True(t, take(t, s, 3).Allowed)
	require.False(t, take(t, s, 1).Allowed)
	require.True(t, take(t, s, 0).Allowed)
	require.True(t, take(t, s, -5).Allowed)
	require.False(t, take(t, s, 1).Allowed, "a negative n gives no tokens back")
	d = take(t, s, 11)
	require.False(t, d.Allowed)
	require.Equal(t, ratelimit.Never, d.RetryAfter, "more than the burst")
	other, err := s.Take(t.Context(), "another key", 10)
	require.NoError(t, err)
	require.True(t, other.Allowed)
}

// Clients that share a bucket get as many tokens together as one client would. The bucket is
// never full again after the first call, so that a pause of the test loses no tokens.
func TestManyClientsShareOneBucket(t *testing.T) {
	const perSecond, burst = 100, 5000
	config := redis.Config{Limit: ratelimit.Per(perSecond, time.Second), Burst: burst, Name: t.Name()}
	client, first := connect(t, config)
	serverTime := func() time.Time {
		now, err := client.Time(t.Context()).Result()
		require.NoError(t, err)
		return now
	}
	before := serverTime()
	require.True(t, take(t, first, burst).Allowed)
	after := serverTime()

	var taken atomic.Int64
	taken.Store(burst)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for range 4 {
		own := goredis.NewClient(&goredis.Options{Addr: address})
		defer func() { _ = own.Close() }()
		s, err := redis.New(own, config)
		require.NoError(t, err)
		for range 4 {
			wg.Go(func() {
				for ctx.Err() == nil {
					if d, err := s.Take(t.Context(), "k", 1); err != nil {
						t.Error(err)
						return
					} else if d.Allowed {
						taken.Add(1)
					}
				}
			})
		}
	}
	wg.Wait()
	least := burst + perSecond*serverTime().Sub(after).Seconds()
	total := float64(taken.Load() + int64(take(t, first, 0).Remaining))
	most := burst + perSecond*serverTime().Sub(before).Seconds()
	require.Greater(t, total, least-1, "a token that is not complete does not count")
	require.LessOrEqual(t, total, most)
	require.Greater(t, taken.Load(), int64(burst))
}

func TestKeysExpireWhenTheBucketIsFull(t *testing.T) {
	client, s := connect(t, redis.Config{Limit: ratelimit.Per(10, time.Second), Burst: 1000})
	take(t, s, 400)
	left, err := client.PTTL(t.Context(), "ratelimit:"+t.Name()+":k").Result()
	require.NoError(t, err)
	require.Greater(t, left, 39*time.Second)
	require.LessOrEqual(t, left, 40*time.Second+2*time.Millisecond)

	_, fast := connect(t, redis.Config{Limit: ratelimit.Per(1000, time.Second), Burst: 1, Name: t.Name() + "2"})
	require.True(t, take(t, fast, 1).Allowed)
	require.Eventually(t, func() bool { return client.Exists(t.Context(), "ratelimit:"+t.Name()+"2:k").Val() == 0 }, 10*time.Second, time.Millisecond)
}

// If the server's clock is set back, the bucket keeps its tokens and goes on filling.
func TestServerClockIsSetBack(t *testing.T) {
	client, s := connect(t, redis.Config{Limit: ratelimit.Per(1000, time.Second), Burst: 100_000})
	future := time.Now().Add(time.Hour).UnixMicro()
	// 1,000 a second is 1 unit a microsecond and 1,000 a token.
	require.NoError(t, client.Set(t.Context(), "ratelimit:"+t.Name()+":k", fmt.Sprintf("5000 1000 %d", future), 0).Err())
	d := take(t, s, 6)
	require.False(t, d.Allowed)
	require.Equal(t, 5, d.Remaining)
	require.Equal(t, time.Millisecond, d.RetryAfter)
	require.True(t, take(t, s, 5).Allowed)
	require.Eventually(t, func() bool { return take(t, s, 5).Allowed }, 10*time.Second, time.Millisecond)
}

// A denied request usually writes nothing. If the server's clock has been set back, it has to
// write the new time. Otherwise an empty bucket would stay empty until the old time.
func TestEmptyBucketFillsAfterServerClockIsSetBack(t *testing.T) {
	client, s := connect(t, redis.Config{Limit: ratelimit.Per(1000, time.Second), Burst: 5})
	key := "ratelimit:" + t.Name() + ":k"
	future := time.Now().Add(time.Hour).UnixMicro()
	require.NoError(t, client.Set(t.Context(), key, fmt.Sprintf("0 1000 %d", future), time.Hour).Err())
	d := take(t, s, 1)
	require.False(t, d.Allowed)
	require.Equal(t, time.Millisecond, d.RetryAfter)
	require.Eventually(t, func() bool { return take(t, s, 1).Allowed }, 10*time.Second, time.Millisecond)

	// A request for 0 tokens writes the new time as well, so that the key expires.
	require.NoError(t, client.Set(t.Context(), key, fmt.Sprintf("0 1000 %d", future), time.Hour).Err())
	require.Zero(t, take(t, s, 0).Remaining)
	require.Eventually(t, func() bool { return client.Exists(t.Context(), key).Val() == 0 }, 10*time.Second, time.Millisecond)
}

func TestChangedLimitKeepsTokens(t *testing.T) {
	_, oldStore := connect(t, redis.Config{Limit: ratelimit.Per(3, time.Hour), Burst: 10})
	take(t, oldStore, 8)
	client := goredis.NewClient(&goredis.Options{Addr: address})
	defer func() { _ = client.Close() }()
	newStore, err := redis.New(client, redis.Config{Limit: ratelimit.Per(7, time.Hour), Burst: 50, Name: t.Name()})
	require.NoError(t, err)
	require.False(t, take(t, newStore, 3).Allowed)
	require.True(t, take(t, newStore, 2).Allowed)
}

func TestServerLosesTheScript(t *testing.T) {
	client, s := connect(t, redis.Config{})
	require.True(t, take(t, s, 1).Allowed)
	require.NoError(t, client.ScriptFlush(t.Context()).Err())
	require.True(t, take(t, s, 1).Allowed)
}

func TestTakeErrors(t *testing.T) {
	client, s := connect(t, redis.Config{})
	require.NoError(t, client.Set(t.Context(), "ratelimit:"+t.Name()+":k", "something else", 0).Err())
	_, err := s.Take(t.Context(), "k", 1)
	require.ErrorContains(t, err, "not a bucket")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = s.Take(ctx, "k", 1)
	require.ErrorIs(t, err, context.Canceled)
	_, err = s.Take(ctx, "k", 1<<31-1)
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, client.Close())
	_, err = s.Take(t.Context(), "k", 1)
	require.ErrorIs(t, err, goredis.ErrClosed)
}

// The script calculates exactly, also with the largest and smallest limits.
func TestExtremeLimits(t *testing.T) {
	for i, test := range []struct {
		limit ratelimit.Limit
		burst int
	}{
		{ratelimit.Per(1, 365*24*time.Hour), 1},
		{ratelimit.Per(999_983, time.Second), 4_000_000},
		{ratelimit.Per(1_000_000_000, time.Second), 1<<31 - 1},
		{ratelimit.Per(1000, time.Nanosecond), 1<<31 - 1},
		{ratelimit.Per(7, 24*time.Hour), 50},
	} {
		_, s := connect(t, redis.Config{Limit: test.limit, Burst: test.burst, Name: fmt.Sprint("extreme", i)})
		require.Equal(t, test.burst, take(t, s, 0).Remaining, "%v", test.limit)
		d := take(t, s, test.burst)
		require.True(t, d.Allowed, "%v", test.limit)
		require.Zero(t, d.Remaining)
		if test.limit.Period > time.Hour {
			require.False(t, take(t, s, 1).Allowed, "%v", test.limit)
		}
	}
}

func TestInvalidConfig(t *testing.T) {
	client := goredis.NewClient(&goredis.Options{Addr: address})
	defer func() { _ = client.Close() }()
	for text, c := range map[string]redis.Config{
		"Limit.Events":       {Limit: ratelimit.Per(-1, time.Second)},
		"burst is -1":        {Burst: -1},
		"Config.Limit is 7":  {Limit: ratelimit.Per(7, 365*24*time.Hour-1), Burst: 1},
		"Config.Burst is 20": {Limit: ratelimit.Per(999_983, 3*24*time.Hour+1), Burst: 20_000},
	} {
		_, err := redis.New(client, c)
		require.ErrorIs(t, err, redis.ErrInvalid)
		require.ErrorContains(t, err, text)
	}
	_, err := redis.New(nil, redis.Config{})
	require.ErrorIs(t, err, redis.ErrInvalid)
}

func TestServerIsDown(t *testing.T) {
	client := goredis.NewClient(&goredis.Options{Addr: "127.0.0.1:1", MaxRetries: -1})
	defer func() { _ = client.Close() }()
	s, err := redis.New(client, redis.Config{})
	require.NoError(t, err)
	d, err := s.Take(t.Context(), "k", 1)
	require.Error(t, err)
	require.False(t, d.Allowed)
	require.True(t, strings.HasPrefix(err.Error(), "ratelimit/redis: "))
	require.False(t, errors.Is(err, redis.ErrInvalid))
}

// hangingServer returns a client of a server that accepts connections and never answers. The
// client itself would wait for a minute.
func hangingServer(t *testing.T) *goredis.Client {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	client := goredis.NewClient(&goredis.Options{Addr: listener.Addr().String(), ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestServerHangs(t *testing.T) {
	client := hangingServer(t)
	const soon = 20 * time.Millisecond
	for name, test := range map[string]struct {
		newContext func() (context.Context, context.CancelFunc)
		timeout    time.Duration
		want       error // unless FailOpen is set
		open       bool  // with FailOpen, the event is allowed
	}{
		"deadline": {func() (context.Context, context.CancelFunc) { return context.WithTimeout(t.Context(), soon) }, time.Hour, context.DeadlineExceeded, true},
		"timeout":  {func() (context.Context, context.CancelFunc) { return context.WithCancel(t.Context()) }, soon, context.DeadlineExceeded, true},
		"canceled": {func() (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(soon, cancel)
			return ctx, cancel
		}, time.Hour, context.Canceled, false},
	} {
		for _, failOpen := range []bool{false, true} {
			s, err := redis.New(client, redis.Config{Timeout: test.timeout, FailOpen: failOpen})
			require.NoError(t, err)
			ctx, cancel := test.newContext()
			defer cancel()
			began := time.Now()
			d, err := s.Take(ctx, "k", 1)
			require.Less(t, time.Since(began), 30*time.Second, name)
			require.Equal(t, failOpen && test.open, d.Allowed, name)
			if d.Allowed {
				require.NoError(t, err, name)
				continue
			}
			require.ErrorIs(t, err, test.want, name)
			require.Equal(t, callerror.Rejected, callerror.Of(t.Context(), err), "it says nothing about the service behind the limit")
		}
	}
}

func TestUnlimited(t *testing.T) {
	s, err := redis.New(hangingServer(t), redis.Config{Limit: ratelimit.Unlimited()})
	require.NoError(t, err)
	d, err := s.Take(t.Context(), "k", 1<<31-1)
	require.NoError(t, err)
	require.True(t, d.Allowed)
}

func BenchmarkTake(b *testing.B) {
	_, s := connect(b, redis.Config{Limit: ratelimit.Per(1_000_000_000, time.Second)})
	for b.Loop() {
		_, _ = s.Take(context.Background(), "k", 1)
	}
}
