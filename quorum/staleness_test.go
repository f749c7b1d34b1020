package quorum_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
)

// These tests compare reads with R=1 and N=3 with Bailis et al., "Probabilistically
// Bounded Staleness for Practical Partial Quorums", 2012.

// messageDelays has the delays between the client and one replica: of a write, its
// acknowledgement, a read and its response. A negative one loses the message.
type messageDelays struct{ write, ack, read, response time.Duration }

// A delayingTransport delays the messages of a client to a, b and c.
type delayingTransport struct {
	transport.Transport
	delays atomic.Pointer[[3]messageDelays]
}

func (d *delayingTransport) Unwrap() transport.Transport { return d.Transport }

func (d *delayingTransport) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	var there, back time.Duration
	switch delays := d.delays.Load()[to[0]-'a']; request[1] {
	case putRecord:
		there, back = delays.write, delays.ack
	case getRecord:
		there, back = delays.read, delays.response
	}
	if there < 0 {
		return nil, errCut
	}
	time.Sleep(there)
	defer time.Sleep(back)
	return d.Transport.Call(ctx, to, service, request)
}

func newDelayedCluster(t *testing.T, w int) (*cluster, *delayingTransport) {
	c := newCluster(t, quorum.Config{R: 1, W: w, DisableOverlap: true, RepairInterval: math.MaxInt64 / 2}, abc...).startAll(abc...)
	d := &delayingTransport{}
	d.delays.Store(&[3]messageDelays{})
	c.wrap = func(tr transport.Transport) transport.Transport { d.Transport = tr; return d }
	c.start("client")
	return c, d
}

// If a write reaches only W replicas, a read misses the last k writes with probability
// ((N-W)/N)^k. The test tries all choices of replicas.
func TestStalenessMatchesTheClosedForm(t *testing.T) {
	for w := 1; w <= 2; w++ {
		synctest.Test(t, func(t *testing.T) {
			c, network := newDelayedCluster(t, w)
			reachOnly := func(first, n int) {
				synctest.Wait()
				var delays [3]messageDelays
				for i := n; i < 3; i++ {
					delays[(first+i)%3] = messageDelays{write: -1, read: -1}
				}
				network.delays.Store(&delays)
			}
			for k, choices := 1, 9; k <= 3; k, choices = k+1, choices*3 {
				missed := 0.0
				for choice := range choices {
					key := fmt.Sprint(k, choice)
					for range k {
						reachOnly(choice, w)
						c.put("client", key, "v")
						choice /= 3
					}
					if reachOnly(choice, 1); c.get("client", key) != "v" {
						missed++
					}
				}
				require.InDelta(t, math.Pow(float64(3-w)/3, float64(k)), missed/float64(choices), 1e-9, "W=%d, k=%d", w, k)
			}
		})
	}
}

// A latency is a mixture of a Pareto and an exponential distribution, in milliseconds.
type latency struct{ paretoShare, scale, shape, rate float64 }

func (l latency) draw(random *rand.Rand) time.Duration {
	ms := random.ExpFloat64() / l.rate
	if random.Float64() < l.paretoShare {
		ms = l.scale * math.Exp(random.ExpFloat64()/l.shape)
	}
	return time.Duration(ms * 1e6)
}

// isFresh is the model of the paper for R=W=1: the replica whose response arrives first
// had the write when the read arrived.
func isFresh(delays [3]messageDelays, wait time.Duration) bool {
	committed, first := time.Duration(math.MaxInt64), delays[0]
	for _, d := range delays {
		committed = min(committed, d.write+d.ack)
		if d.read+d.response < first.read+first.response {
			first = d
		}
	}
	return first.write <= committed+wait+first.read
}

// The store must agree with the model in each of the first 200 trials, and the model
// makes the others. With -long, the store makes all of them.
func TestStalenessMatchesThePaper(t *testing.T) {
	ssd, disk := latency{0.9122, 0.235, 10, 1.66}, latency{0.38, 1.05, 1.51, 0.183}
	yammerWrite, yammer := latency{0.939, 3, 3.35, 0.0028}, latency{0.982, 1.5, 3.8, 0.0217}
	const trials = 50_000
	for _, test := range []struct {
		name         string
		write, other latency
		wait         time.Duration // from the end of the write to the read
		percent      float64       // of fresh reads in the paper
	}{
		{"LNKD-SSD", ssd, ssd, 0, 97.4},
		{"LNKD-SSD", ssd, ssd, 1850 * time.Microsecond, 99.9},
		{"LNKD-DISK", disk, ssd, 0, 43.9},
		{"LNKD-DISK", disk, ssd, 10 * time.Millisecond, 92.5},
		{"LNKD-DISK", disk, ssd, 45500 * time.Microsecond, 99.9},
		{"YMMR", yammerWrite, yammer, 0, 89.3},
		{"YMMR", yammerWrite, yammer, 1364 * time.Millisecond, 99.9},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, network := newDelayedCluster(t, 1)
			random, percent := rand.New(rand.NewPCG(1, 2)), 0.0
			for trial := range trials {
				var delays [3]messageDelays
				for i := range delays {
					delays[i] = messageDelays{test.write.draw(random), test.other.draw(random), test.other.draw(random), test.other.draw(random)}
				}
				fresh := isFresh(delays, test.wait)
				if trial < 200 || *long {
					network.delays.Store(&delays)
					c.put("client", "k", key(trial))
					time.Sleep(test.wait)
					measured := c.get("client", "k") == key(trial)
					require.True(t, measured == fresh || trial >= 200, "delays %v", delays)
					fresh = measured
					time.Sleep(time.Minute)
				}
				if fresh {
					percent += 100.0 / trials
				}
			}
			t.Logf("%s after %v: %.2f%% fresh, %.1f%% in the paper", test.name, test.wait, percent, test.percent)
			require.InDelta(t, test.percent, percent, 1)
		})
	}
}
