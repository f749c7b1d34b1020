package cache

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRecentKeysAreBoundedAndForgetNothingSilently(t *testing.T) {
	r := recentKeys{lifetime: time.Hour}
	require.Zero(t, r.countSince(0, 0))
	const last = 50_000
	for i := range last + 1 {
		r.add(keySet{list: []string{fmt.Sprint(i)}}, time.Duration(i))
	}
	require.LessOrEqual(t, len(r.keys)*recentKeyOverhead, maxRecentBytes)
	oldest := r.keys[0].at
	require.Len(t, r.since(oldest, last).list, len(r.keys))
	require.True(t, r.since(oldest-1, last).all)
	require.Equal(t, keySet{list: []string{"50000"}}, r.since(0, last+time.Hour))
	require.Zero(t, r.countSince(0, last+time.Hour+1))

	r.add(allKeys(), 2*time.Hour)
	require.True(t, r.since(2*time.Hour, 3*time.Hour).all)
	require.Equal(t, 1, r.countSince(0, 3*time.Hour))
	require.Zero(t, r.since(0, 3*time.Hour+1))
}
