package regions

import (
	"context"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/transport/tcp"
)

// sharedTake takes a token for a new key, so that the owner must be asked. The promise needs a
// connection, and a Timeout above the round trip.
func sharedTake(c *cell) operation {
	var limiters []*shared.Limiter
	var transports []*tcp.Transport
	var timeout time.Duration
	if c.rtt >= 90*ms {
		timeout = 2 * c.rtt
	}
	owners := threeOwners()
	for _, name := range names {
		tr := c.join(name)
		transports = append(transports, tr)
		l := must(shared.Start(shared.Config{Transport: tr, Ring: owners, Timeout: timeout}))
		c.closeLater(l.Close)
		limiters = append(limiters, l)
	}
	for _, tr := range transports {
		require.NoError(c.t, tr.Send("b", "connect", nil))
	}
	c.watch(time.Second, func() {
		if s := limiters[0].Stats(); s.FromShare+s.Denied > 0 {
			c.fault("false death", fmt.Sprintf("%d of %d were decided without the owner", s.FromShare+s.Denied, s.Allowed+s.Denied))
		}
	})
	return func(ctx context.Context, i int) error {
		return errOf(limiters[0].Take(ctx, keyOfB(owners, i, c.size), 1))
	}
}
