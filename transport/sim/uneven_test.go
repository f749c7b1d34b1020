package sim

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestUnevenLinkTakesTheTimeThatItReports(t *testing.T) {
	Seeds(t, 10, func(t *testing.T, seed uint64) {
		Run(t, Config{Seed: seed, Uneven: &Uneven{}}, func(w *World) {
			a := w.Join("a")
			w.Join("b").Serve("s", echo)
			drawn := w.Link("a", "b").Faults()
			require.Positive(w.T(), drawn.Bandwidth)
			const size = 100_000
			sending := size * time.Second / time.Duration(drawn.Bandwidth)
			for range 2 {
				start := time.Now()
				_, err := a.Call(context.Background(), "b", "s", make([]byte, size))
				require.NoError(w.T(), err)
				require.GreaterOrEqual(w.T(), time.Since(start), 2*(drawn.Delay(0)+sending-1))
				require.LessOrEqual(w.T(), time.Since(start), 2*(drawn.Delay(1)+sending+1))
				w.Link("a", "b").Set(Faults{}) // keeps what was drawn
			}
		})
	})
}

func TestUnevenSeedsHaveNearFarAndMixedNetworks(t *testing.T) {
	uneven, err := Uneven{}.withDefaults()
	require.NoError(t, err)
	seedsByFarLinks := make([]int, 4)
	for seed := range uint64(200) {
		far := 0
		for _, pair := range []string{"ab", "bc", "ac"} {
			delay, bandwidth := uneven.drawLink(seed, pair[:1], pair[1:])
			require.True(t, delay(0) >= 100*time.Microsecond && delay(1) <= 300*time.Millisecond)
			require.True(t, bandwidth >= 250_000 && bandwidth <= 125_000_000)
			if delay(0) > 50*time.Millisecond {
				far++
			}
		}
		seedsByFarLinks[far]++
	}
	for far, seeds := range seedsByFarLinks {
		require.Greater(t, seeds, 10, "seeds with %d far links", far)
	}
}

func TestUnevenNamesTheInvalidField(t *testing.T) {
	for field, config := range map[string]Config{
		"Uneven.MinDelay":     {Uneven: &Uneven{MinDelay: -1}},
		"Uneven.MaxDelay":     {Uneven: &Uneven{MinDelay: 2, MaxDelay: 1}},
		"Uneven.MinBandwidth": {Uneven: &Uneven{MinBandwidth: -1}},
		"Uneven.MaxBandwidth": {Uneven: &Uneven{MaxBandwidth: -1}},
	} {
		_, err := config.withDefaults()
		require.ErrorContains(t, err, field)
	}
}
