package jetstream

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPullOutlastsASlowServer(t *testing.T) {
	for load := 3 * time.Millisecond; load < time.Second; load *= 2 {
		expiry := nextPullExpiry(minPullExpiry, load)
		require.Greater(t, expiry, load)
		require.Equal(t, minPullExpiry, nextPullExpiry(expiry, expiry), "an idle partition returns to short requests")
	}
}
