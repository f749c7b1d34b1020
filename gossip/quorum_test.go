package gossip

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// On the smaller side of a partition, a bare majority of a sample often answers by chance.
func TestCensusOfASampleNeedsTwoThirds(t *testing.T) {
	const others, asked = 30, 9
	for answered := range asked + 1 {
		c := newCore(settings{name: "self", interval: time.Second}, 0)
		for i := range others {
			c.merge(&entry{name: fmt.Sprint(i), incarnation: 1, state: alive})
		}
		c.agreedSize, c.size.census = others+1, c.rings[0][:asked]
		for _, p := range c.size.census[:answered] {
			p.lastMessageAt = time.Second
		}
		require.Equal(t, answered >= 6, c.censusShowsMajority(), "%d of %d have answered", answered, asked)
	}
}
