package metrics_test

import (
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	metrics "github.com/parley-go/parley/metrics/prometheus"
)

func TestCache(t *testing.T) {
	users, err := cache.Start(cache.Config{Load: func(context.Context, string) ([]byte, error) { return nil, nil }})
	require.NoError(t, err)
	defer users.Close()
	for range 3 {
		_, err := users.Get(t.Context(), "ann")
		require.NoError(t, err)
	}
	collector := metrics.New()
	require.NoError(t, collector.Add("users", users))
	text, err := testutil.CollectAndFormat(collector, expfmt.TypeTextPlain, "parley_cache_hits_total", "parley_cache_loads_total")
	require.NoError(t, err)
	require.Contains(t, string(text), `parley_cache_hits_total{name="users"} 2`)
	require.Contains(t, string(text), `parley_cache_loads_total{name="users"} 1`)
	problems, err := testutil.CollectAndLint(collector)
	require.NoError(t, err)
	require.Empty(t, problems)
}
