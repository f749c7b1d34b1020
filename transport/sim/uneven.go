package sim

import (
	"cmp"
	"math"
	"time"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/internal/testkit/event"
	"github.com/parley-go/parley/internal/validate"
)

// Uneven describes a network in which each pair of nodes has its own delay and bandwidth.
// The seed draws them:
//
//	sim.Config{Seed: seed, Uneven: &sim.Uneven{}}
//
// Most seeds mix near and far nodes, and in some seeds all nodes are far apart. Both
// directions of a link are alike. The delays of single messages vary by a tenth.
// [Link.Faults] returns what was drawn.
type Uneven struct {
	// MinDelay and MaxDelay bound the time that a message takes in one direction. Defaults
	// 100us and 300ms; at most 24 h.
	MinDelay, MaxDelay time.Duration
	// MinBandwidth and MaxBandwidth bound the bytes a second. Defaults 250,000 (2 Mbit/s)
	// and 125,000,000 (1 Gbit/s).
	MinBandwidth, MaxBandwidth int64
}

// withDefaults returns u with its defaults. A default yields to a bound that is set.
func (u Uneven) withDefaults() (*Uneven, error) {
	u.MaxDelay = cmp.Or(u.MaxDelay, max(u.MinDelay, 300*time.Millisecond))
	u.MinDelay = cmp.Or(u.MinDelay, max(1, min(u.MaxDelay, 100*time.Microsecond)))
	u.MaxBandwidth = cmp.Or(u.MaxBandwidth, max(u.MinBandwidth, 125_000_000))
	u.MinBandwidth = cmp.Or(u.MinBandwidth, max(1, min(u.MaxBandwidth, 250_000)))
	check := validate.New(errInvalid, "Uneven")
	check.Field(u.MinDelay > 0, "MinDelay", u.MinDelay, "more than 0")
	check.Field(u.MaxDelay >= u.MinDelay && u.MaxDelay <= event.MaxDelay, "MaxDelay", u.MaxDelay, "from MinDelay to 24h")
	check.Field(u.MinBandwidth > 0, "MinBandwidth", u.MinBandwidth, "more than 0")
	check.Field(u.MaxBandwidth >= u.MinBandwidth, "MaxBandwidth", u.MaxBandwidth, "at least MinBandwidth")
	return &u, check.Err()
}

// drawLink returns the delay and the bandwidth between two nodes.
func (u *Uneven) drawLink(seed uint64, a, b string) (Delay, int64) {
	link := draw.Key(seed, "uneven", min(a, b), max(a, b))
	// With independent links, hardly any seed would have only long ones. So half of the
	// seeds raise the lower bound.
	floor := max(0, 2*draw.Float(draw.At(draw.Key(seed, "uneven"), 0))-1)
	delay := onLogScale(u.MinDelay, u.MaxDelay, floor+(1-floor)*draw.Float(draw.At(link, 0)))
	bandwidth := onLogScale(u.MinBandwidth, u.MaxBandwidth, draw.Float(draw.At(link, 1)))
	return Uniform(max(u.MinDelay, delay-delay/10), delay), bandwidth
}

// onLogScale returns the number at a position from 0 to 1 between low and high.
func onLogScale[N ~int64](low, high N, position float64) N {
	return min(max(N(float64(low)*math.Pow(float64(high)/float64(low), position)), low), high)
}

// withLinkDefaults returns f with the delay and the bandwidth of a link, where f has none.
func (c *Config) withLinkDefaults(from, to string, f Faults) Faults {
	delay, bandwidth := c.Faults.Delay, int64(0)
	switch {
	case from == to:
		delay = Constant(loopbackDelay)
	case c.Uneven != nil:
		var drawn Delay
		if drawn, bandwidth = c.Uneven.drawLink(c.Seed, from, to); delay == nil {
			delay = drawn
		}
	}
	if f.Delay == nil {
		f.Delay = delay
	}
	f.Bandwidth = cmp.Or(f.Bandwidth, bandwidth)
	return f
}
