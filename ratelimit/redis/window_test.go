package redis_test

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/internal/windowtest"
	"github.com/parley-go/parley/ratelimit/redis"
)

func newWindow(t *testing.T, client goredis.Scripter, events int, period time.Duration) *redis.Window {
	w, err := redis.NewWindow(client, redis.Config{Name: "api", Limit: ratelimit.Per(events, period), Timeout: longTimeout})
	require.NoError(t, err)
	return w
}

func TestWindowAgreesWithAList(t *testing.T) {
	for seed, limit := range windowtest.Limits() {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			client := newClockedClient(t)
			w := newWindow(t, client, limit.Events, limit.Period)
			takeKey := func(key string, n int) windowtest.Decision {
				d, err := w.Take(t.Context(), key, n)
				require.NoError(t, err)
				return windowtest.Decision{Allowed: d.Allowed, Remaining: d.Remaining, RetryAfter: d.RetryAfter}
			}
			windowtest.Comparison{Take: takeKey, Limit: limit, Sleep: client.sleep, Keys: 2, Steps: 600, Seed: uint64(seed)}.Run(t)
		})
	}
}

func TestManyClientsShareOneWindow(t *testing.T) {
	client := emptyDatabase(t)
	var allowed atomic.Int64
	var wg sync.WaitGroup
	for range 10 {
		w := newWindow(t, client, 100, time.Hour)
		wg.Go(func() {
			for range 30 {
				d, err := w.Take(t.Context(), "k", 1)
				if assert.NoError(t, err) && d.Allowed {
					allowed.Add(1)
				}
			}
		})
	}
	wg.Wait()
	require.EqualValues(t, 100, allowed.Load())
	require.InDelta(t, 62*time.Minute, client.PTTL(t.Context(), windowName(t, client)).Val(), float64(4*time.Minute+time.Second))
}

// windowName returns the name of the only window on the server.
func windowName(t *testing.T, client *goredis.Client) string {
	names := client.Keys(t.Context(), "*window:*").Val()
	require.Len(t, names, 1)
	return names[0]
}

func TestWindowAtItsBounds(t *testing.T) {
	for _, limit := range []ratelimit.Limit{ratelimit.Per(1, 1), ratelimit.Per(3, time.Second/3), ratelimit.Per(math.MaxInt32-1, 365*24*time.Hour)} {
		t.Run(limit.String(), func(t *testing.T) {
			client := newClockedClient(t)
			w := newWindow(t, client, limit.Events, limit.Period)
			require.Equal(t, ratelimit.Never, take(t, w, math.MaxInt).RetryAfter)
			require.True(t, take(t, w, limit.Events).Allowed)
			require.Equal(t, ratelimit.Decision{Allowed: true, Limit: limit, Burst: limit.Events, Policy: "api"}, take(t, w, -1))
			client.sleep(limit.Period - 1)
			require.False(t, take(t, w, 1).Allowed)
			client.sleep(take(t, w, 1).RetryAfter)
			require.True(t, take(t, w, limit.Events).Allowed)

			onRealClock := newWindow(t, client.Client, limit.Events, limit.Period)
			require.Equal(t, limit.Events-1, remaining(t, onRealClock, "another key"))
		})
	}
}

func TestChangesOfAWindowUnderOneName(t *testing.T) {
	client := emptyDatabase(t)
	require.True(t, take(t, newWindow(t, client, 10, time.Hour), 8).Allowed)
	require.Equal(t, 6, remaining(t, newWindow(t, client, 15, time.Hour), "k"), "a higher limit keeps the events")
	lowered := take(t, newWindow(t, client, 5, time.Hour), 1)
	require.False(t, lowered.Allowed)
	require.Zero(t, lowered.Remaining)
	require.Equal(t, 9, remaining(t, newWindow(t, client, 10, time.Minute), "k"), "another period counts separately")
	require.Equal(t, 9, remaining(t, hourly(t, client, 10, redis.Config{Name: "api"}), "k"), "so does a bucket")
	require.Zero(t, remaining(t, newWindow(t, client, 10, time.Hour), "k"))
}

func TestTwoLimitsNeverShareAWindow(t *testing.T) {
	client := emptyDatabase(t)
	remaining(t, newWindow(t, client, 5, time.Hour), "first")
	storedName := strings.TrimPrefix(windowName(t, client), "ratelimit:api:")
	for _, config := range []redis.Config{{}, {Name: "api"}, {Name: "api:b"}, {Name: "c", Prefix: "ratelimit:api:"}} {
		config.Limit, config.Timeout = ratelimit.Per(5, time.Hour), longTimeout
		w, err := redis.NewWindow(client, config)
		require.NoError(t, err)
		for _, key := range []string{"", "k", "b:k", "{k}", "}", storedName} {
			require.Equal(t, 4, remaining(t, w, key))
			require.Equal(t, 4, remaining(t, hourly(t, client, 5, config), key))
		}
	}
}

func TestEventsKeepTheirAgeIfTheClockIsSetBack(t *testing.T) {
	client := newClockedClient(t)
	w := newWindow(t, client, 5, time.Minute)
	take(t, w, 2)
	client.sleep(20 * time.Second)
	take(t, w, 3)
	denial := take(t, w, 1)
	client.sleep(-24*time.Hour - time.Second)
	require.Equal(t, denial, take(t, w, 1))
	client.sleep(denial.RetryAfter)
	require.Equal(t, 1, remaining(t, w, "k"))
}

func TestGoldenWindow(t *testing.T) {
	client := newClockedClient(t)
	w := newWindow(t, client, 100, time.Hour)
	for _, n := range []int{20, 0, 30, 40} {
		client.sleep(7 * time.Minute)
		take(t, w, n)
	}
	golden := readGolden(t, "release11/window.txt")
	name := windowName(t, client.Client)
	require.Equal(t, golden, fmt.Sprintln(name, client.Get(t.Context(), name).Val()))

	name, value, _ := strings.Cut(strings.TrimSpace(golden), " ")
	require.NoError(t, emptyDatabase(t).Set(t.Context(), name, value, 0).Err())
	client.sleep(42 * time.Minute)
	for _, want := range []int{10, 30, 30, 60, 100} {
		require.Equal(t, want, take(t, w, 0).Remaining)
		client.sleep(6 * time.Minute)
	}
}

func TestWindowOfANewerReleaseStaysUntouched(t *testing.T) {
	client := emptyDatabase(t)
	w := newWindow(t, client, 5, time.Hour)
	take(t, w, 1)
	name := windowName(t, client)
	newer := strings.Replace(client.Get(t.Context(), name).Val(), "w1", "w2", 1)
	require.NoError(t, client.Set(t.Context(), name, newer, 0).Err())
	_, err := w.Take(t.Context(), "k", 1)
	require.ErrorContains(t, err, "a newer release has written it")
	require.Equal(t, newer, client.Get(t.Context(), name).Val())
}

// A countingClient counts the scripts that it sends.
type countingClient struct {
	goredis.Scripter
	calls int
}

func (c *countingClient) Eval(ctx context.Context, script string, keys []string, args ...any) *goredis.Cmd {
	c.calls++
	return c.Scripter.Eval(ctx, script, keys, args...)
}

func (c *countingClient) EvalSha(ctx context.Context, hash string, keys []string, args ...any) *goredis.Cmd {
	c.calls++
	return c.Scripter.EvalSha(ctx, hash, keys, args...)
}

func TestWindowNeedsOneRoundTrip(t *testing.T) {
	client := &countingClient{Scripter: emptyDatabase(t)}
	w := newWindow(t, client, 1, time.Hour)
	take(t, w, 0) // loads the script
	client.calls = 0
	require.True(t, take(t, w, 1).Allowed)
	require.False(t, take(t, w, 1).Allowed)
	remaining(t, w, strings.Repeat("k", 2000))
	require.Equal(t, 3, client.calls)
}

func TestUnlimitedWindow(t *testing.T) {
	w, err := redis.NewWindow(hangingServer(t), redis.Config{Limit: ratelimit.Unlimited(), Burst: 7})
	require.NoError(t, err)
	require.True(t, take(t, w, math.MaxInt).Allowed)
}

func TestInvalidWindow(t *testing.T) {
	tests := map[string]redis.Config{
		" Config.Burst is 20: must be 0 or 100":          {Burst: 20},
		" Config: ratelimit: invalid: Limit.Events is 0": {Limit: ratelimit.Per(0, time.Hour)},
		"Limit.Period is 0s: must be from 1ns to 8760h":  {Limit: ratelimit.Per(5, 0)},
		"Config.Timeout is 5ns: must be at least 1ms":    {Timeout: 5},
	}
	if strconv.IntSize == 64 {
		tests["must be at most 2^31-1"] = redis.Config{Limit: ratelimit.Per(math.MaxInt, time.Hour)}
	}
	for text, config := range tests {
		t.Run(text, func(t *testing.T) {
			_, err := redis.NewWindow(hangingServer(t), config)
			require.ErrorIs(t, err, redis.ErrInvalid)
			require.ErrorContains(t, err, text)
		})
	}
	_, err := redis.NewWindow(nil, redis.Config{})
	require.ErrorIs(t, err, redis.ErrInvalid)
}
