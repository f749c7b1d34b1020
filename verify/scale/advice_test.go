package scale

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
)

// A noisyService has long calls, and always fails a share of them at once. Such failures end before the
// first success does, so they look like failures in a row.
type noisyService struct{ call, rate, noise float64 }

var noisyServices = []noisyService{{call: 30, rate: 10, noise: 0.05}, {call: 600, rate: 1, noise: 0.01}}

// outage returns a cell in which one server is down for some minutes.
func (n noisyService) outage(backends int) cell {
	return cell{
		fault: failing, load: openLoad, shape: even, call: n.call, timeout: never, rate: n.rate, backends: backends,
		stretch: 1, settle: 300 + 2*n.call, // the longest ejection, and the probe of a breaker
	}
}

// With a higher Consecutive and ProbeInterval, a breaker loses few calls after an outage.
func TestBreakerSettingsForLongCallsWithQuickErrors(t *testing.T) {
	for _, n := range noisyServices {
		t.Run(fmt.Sprintf("%+v", n), func(t *testing.T) {
			c := n.outage(1)
			config := breaker.Config{Consecutive: 5 + int(2*c.inFlight()*n.noise), ProbeInterval: seconds(2 * n.call), Seed: 1}
			require.Less(t, runGate(t, c, n.noise, breakerWith(config))[afterFault].lost(), 100*n.noise+3)
		})
	}
}

// With SuccessRateDrop in place of Consecutive, quick errors rarely eject a healthy backend.
func TestEjectionSettingsForLongCallsWithQuickErrors(t *testing.T) {
	for _, n := range noisyServices {
		t.Run(fmt.Sprintf("%+v", n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, s := n.outage(3), newBubbleSimulation()
				balancer := newPool(t, lb.Config{Ejection: lb.EjectionConfig{DisableConsecutive: true, SuccessRateDrop: 0.2}, Seed: 1}, c.backends)
				model := newServers(c, 1)
				model.noise = n.noise
				call := callPool(t, s, balancer, model)
				var r result
				var whileEjected float64
				s.offer(c, 1, &r, func(done func(bool)) {
					if p, _ := c.phaseAt(s.now); p == afterFault && balancer.Stats().Available < c.backends {
						whileEjected++
					}
					call(done)
				})
				require.Less(t, whileEjected/r[afterFault].offered, 0.03, "the share of the calls that find a healthy backend ejected")
			})
		})
	}
}
