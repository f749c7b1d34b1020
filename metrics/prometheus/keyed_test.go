package metrics_test

import (
	"context"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/ratelimit"
)

// openKeys returns the metrics of a Keyed whose breakers for these keys are open.
func openKeys(t *testing.T, keys ...string) string {
	k, err := breaker.NewKeyed[string](breaker.KeyedConfig{})
	require.NoError(t, err)
	for _, key := range keys {
		require.NoError(t, k.Get(key).SetMode(breaker.ForceOpen))
	}
	c := metrics.New()
	require.NoError(t, c.Add("shop", k))
	return text(t, c)
}

func TestDashboardShowsKeyedBreakers(t *testing.T) {
	dashboard, err := os.ReadFile("dashboard.json")
	require.NoError(t, err)
	used := regexp.MustCompile(`parley_breaker_\w+\{`).FindAllString(string(dashboard), -1)
	require.NotEmpty(t, used)
	for _, series := range used {
		require.Contains(t, openKeys(t, "a"), series)
	}
}

func TestTotalsOfAKeyedIncludeEvictedKeys(t *testing.T) {
	k, err := breaker.NewKeyed[int](breaker.KeyedConfig{MaxKeys: 2})
	require.NoError(t, err)
	for key := range 10 {
		_ = breaker.Run(t.Context(), k.Get(key), func(context.Context) error { return io.EOF })
	}
	c := metrics.New()
	require.NoError(t, c.Add("shop", k, stats[breaker.Stats]{}))
	require.Contains(t, text(t, c), `parley_breaker_calls_total{keyed="true",name="shop",outcome="failure"} 10`)
}

func TestKeyedWindowReportsItsKeys(t *testing.T) {
	w, err := ratelimit.NewKeyedWindow[int](ratelimit.KeyedConfig{Limit: ratelimit.Per(100, time.Hour), MaxKeys: 2})
	require.NoError(t, err)
	for key := range 5 {
		w.Allow(key)
	}
	c := metrics.New()
	require.NoError(t, c.Add("shop", w))
	require.Contains(t, text(t, c), `parley_ratelimit_keys{name="shop"} 2`)
	require.Contains(t, text(t, c), `parley_ratelimit_evicted_early_keys_total{name="shop"} 3`)
}

func TestSeriesOfOpenKeysAreLimited(t *testing.T) {
	var keys []string
	for i := range 500 {
		keys = append(keys, strconv.Itoa(i))
	}
	page := openKeys(t, keys...)
	require.Equal(t, 100, strings.Count(page, "parley_breaker_key_state{"))
	require.Contains(t, page, `parley_breaker_keys_in_state{name="shop",state="open"} 500`)
}

func FuzzDifferentKeysHaveDifferentLabels(f *testing.F) {
	f.Add("m\xfcller", "m\xf6ller")
	f.Add("\xfc", "\uFFFDfc")
	f.Fuzz(func(t *testing.T, a, b string) {
		require.Equal(t, a != b, strings.Count(openKeys(t, a, b), "\nparley_breaker_key_state{") == 2)
	})
}

func TestKeyWithoutCallsIsNoProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, err := breaker.NewKeyed[string](breaker.KeyedConfig{Breaker: breaker.Config{Consecutive: 1, OpenFor: time.Minute, DisableJitter: true}})
		require.NoError(t, err)
		c := metrics.New()
		require.NoError(t, c.Add("shop", k))
		require.Error(t, breaker.Run(t.Context(), k.Get("old"), func(context.Context) error { return io.EOF }))
		time.Sleep(6 * time.Minute)
		require.Contains(t, text(t, c), `kind="breaker_open"`)
		time.Sleep(time.Minute)
		page := text(t, c)
		require.NotContains(t, page, `kind="breaker_open"`)
		require.Contains(t, page, `parley_breaker_key_state{key="old",name="shop",state="half-open"} 1`)
	})
}
