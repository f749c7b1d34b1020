package jetstream

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func pingsUntilReplacement(p *patience) (pings int) {
	for replace := false; !replace; pings++ {
		replace = p.count(true)
	}
	return pings
}

func TestPatienceDoublesWithEachSlowOwner(t *testing.T) {
	p := &patience{limit: minSlowPings}
	for i, want := range []int{5, 10, 20, 40, 80, 160, 320, 320} {
		p.watch(uint64(i + 1))
		require.Equal(t, want, pingsUntilReplacement(p))
	}
}

func TestPatienceDoublesIfAnotherProcessReplacesASlowOwner(t *testing.T) {
	p := &patience{limit: minSlowPings}
	p.watch(1)
	require.False(t, p.count(true))
	p.watch(2)
	require.Equal(t, 10, pingsUntilReplacement(p))
}

func TestPatienceStaysIfTheLastPingWasFast(t *testing.T) {
	p := &patience{limit: minSlowPings}
	p.watch(1)
	require.False(t, p.count(true))
	require.False(t, p.count(false))
	p.watch(2)
	require.Equal(t, 5, pingsUntilReplacement(p))
}
