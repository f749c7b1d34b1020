package regions

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// A variation changes the links of a cell within the promise, because each pair of nodes always has
// at least the rate of the cell. The zero value changes nothing.
type variation struct {
	sharesUplinks bool          // a node has one uplink, with the rate of the cell for each peer
	dropFactor    float64       // the rate is so many times higher at first
	dropAfter     time.Duration // from the start of the even load
}

func drawVariation(random *rand.Rand) variation {
	v := variation{sharesUplinks: random.IntN(4) == 0}
	if random.IntN(3) == 0 {
		v.dropFactor = math.Round(drawBetween(random, 2, 100))
		v.dropAfter = time.Duration(random.Int64N(int64(loadTime / 2))).Round(ms)
	}
	return v
}

func (v variation) String() (text string) {
	if v.sharesUplinks {
		text = ",uplinks"
	}
	if v.dropFactor > 0 {
		text += fmt.Sprintf(",%vx_until_%v", v.dropFactor, v.dropAfter)
	}
	return text
}

// setRate gives each pair of nodes at least a rate.
func (v variation) setRate(w *network, mbit float64) {
	w.setLayout(func(r route) bottleneck {
		if v.sharesUplinks {
			peers := max(len(w.listeners)-1, 1)
			return uplink(r.from, mbit*float64(peers))
		}
		return bottleneck{r, mbit}
	})
}
