package ratelimit_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

func TestDeprecatedStatsAreFilled(t *testing.T) {
	k, err := ratelimit.NewKeyed[int](ratelimit.KeyedConfig{Limit: ratelimit.Per(1, time.Hour), MaxKeys: 64})
	require.NoError(t, err)
	require.NoError(t, k.SetKeyLimit(-1, ratelimit.Per(2, time.Hour), 2))
	for key := range 1000 {
		k.Allow(key)
	}
	stats := k.Stats()
	require.Equal(t, 1, stats.Own)
	require.Positive(t, stats.Early)
	require.Equal(t, stats.EvictedEarly, stats.Early)
}
