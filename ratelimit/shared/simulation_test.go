package shared_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A cluster is a group of simulated nodes. Each has a client that takes tokens of a few keys. The
// clients ask for more than the limit, and record when they get tokens.
type cluster struct {
	*sim.World
	rings   map[string]*ring.Ring // by node
	config  shared.Config
	keys    []string
	pause   time.Duration // the average time between two calls of a client
	clients sync.WaitGroup

	mu        sync.Mutex
	limiters  map[string]*shared.Limiter // of running nodes; guarded by mu
	starts    uint64                     // of limiters; guarded by mu
	admitted  map[string][]admission     // by key, in order of time; guarded by mu
	fromShare uint64                     // Stats.FromShare of all closed limiters; guarded by mu
}

type admission struct {
	at time.Duration
	n  int
}

func newCluster(w *sim.World, config shared.Config, names ...string) *cluster {
	r, err := ring.New(ring.Config{}, nodes(names)...)
	require.NoError(w.T(), err)
	rings := map[string]*ring.Ring{}
	for _, name := range names {
		rings[name] = r
	}
	return startCluster(w, config, rings)
}

func startCluster(w *sim.World, config shared.Config, rings map[string]*ring.Ring) *cluster {
	c := &cluster{
		World: w, rings: rings, config: config, keys: []string{"x", "y", "z"}, pause: 4 * time.Millisecond,
		limiters: map[string]*shared.Limiter{}, admitted: map[string][]admission{},
	}
	for _, name := range slices.Sorted(maps.Keys(rings)) {
		c.start(w.Join(name))
	}
	return c
}

func nodes(names []string) (list []ring.Node) {
	for _, name := range names {
		list = append(list, ring.Node{Name: name})
	}
	return list
}

// start starts the limiter and the client of a node.
func (c *cluster) start(tr *sim.Transport) {
	config := c.config
	config.Transport, config.Ring = tr, c.rings[tr.Local()]
	limiter, err := shared.Start(config)
	require.NoError(c.T(), err)
	name := tr.Local()
	c.mu.Lock()
	c.starts++
	random := c.Rand("client", name, fmt.Sprint(c.starts))
	c.limiters[name] = limiter
	c.mu.Unlock()
	c.clients.Go(func() { c.client(tr.Context(), limiter, random) })
}

// stop crashes a node.
func (c *cluster) stop(name string) {
	c.mu.Lock()
	limiter := c.limiters[name]
	delete(c.limiters, name)
	c.mu.Unlock()
	c.Crash(name)
	_ = limiter.Close()
	c.mu.Lock()
	c.fromShare += limiter.Stats().FromShare
	c.mu.Unlock()
}

func (c *cluster) stopAll() {
	c.mu.Lock()
	running := slices.Sorted(maps.Keys(c.limiters))
	c.mu.Unlock()
	for _, name := range running {
		c.stop(name)
	}
	c.clients.Wait()
}

// client takes tokens until its node stops. Sometimes it takes many at once, and sometimes it
// pauses, so that the node returns its leases.
func (c *cluster) client(ctx context.Context, limiter *shared.Limiter, random *rand.Rand) {
	for ctx.Err() == nil {
		key, repeat := c.keys[random.IntN(len(c.keys))], 1
		switch random.IntN(200) {
		case 0:
			time.Sleep(time.Duration(random.Int64N(int64(2 * c.config.Lease))))
		case 1, 2, 3:
			repeat = 50
		}
		time.Sleep(time.Duration(random.Int64N(int64(2 * c.pause))))
		for range repeat {
			c.take(ctx, limiter, key, 1+random.IntN(4)/3*2)
		}
	}
}

func (c *cluster) take(ctx context.Context, limiter *shared.Limiter, key string, n int) {
	d, err := limiter.Take(ctx, key, n)
	c.mu.Lock()
	defer c.mu.Unlock()
	if d.Allowed {
		c.admitted[key] = append(c.admitted[key], admission{c.Elapsed(), n})
	}
	if err == nil && !d.Allowed && d.RetryAfter <= 0 {
		c.T().Errorf("denied with a RetryAfter of %v", d.RetryAfter)
	}
	if err != nil && !errors.Is(err, shared.ErrUnavailable) && !errors.Is(err, shared.ErrClosed) && !errors.Is(err, context.Canceled) && !errors.Is(err, transport.ErrClosed) {
		c.T().Errorf("unexpected error: %v", err)
	}
}

// injectFaults disturbs the network and crashes nodes. If move is set, it also changes the ring.
func (c *cluster) injectFaults(names []string, steps int, move bool) {
	random := c.Rand("faults")
	pick := func() string { return names[random.IntN(len(names))] }
	down := ""
	for range steps {
		time.Sleep(time.Duration(random.Int64N(int64(2 * c.config.Lease))))
		switch random.IntN(8) {
		case 0:
			rest := slices.Clone(names)
			random.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
			c.Partition(rest[:1], rest[1:])
		case 1:
			if from, to := pick(), pick(); from != to {
				c.Cut(from, to)
			}
		case 2, 3:
			c.Heal()
		case 4:
			if from, to := pick(), pick(); from != to {
				c.Hold(from, to)
				time.Sleep(time.Duration(random.Int64N(int64(2 * c.config.Lease))))
				c.Release(from, to)
			}
		case 5:
			if name := pick(); move && !c.rings[name].Remove(name) {
				require.NoError(c.T(), c.rings[name].Add(ring.Node{Name: name}))
			}
		default:
			if down != "" {
				c.Restart(down, c.start)
				down = ""
				continue
			}
			down = pick()
			c.stop(down)
		}
	}
	c.Heal()
	if down != "" {
		c.Restart(down, c.start)
	}
}

// maxExcess returns by how much a key has exceeded perSecond*t, in the worst period t.
func maxExcess(list []admission, perSecond float64) (most float64) {
	excess, last := 0.0, time.Duration(0)
	for _, a := range list {
		excess = max(0, excess-perSecond*(a.at-last).Seconds()) + float64(a.n)
		last = a.at
		most = max(most, excess)
	}
	return most
}

// check fails the test if a key has got more than burst + perSecond*t tokens in any period t. It
// also fails if all keys together have got fewer than minimum, because the test would be useless.
func (c *cluster) check(burst, perSecond float64, minimum int) {
	total := 0
	for _, key := range c.keys {
		list := c.admitted[key]
		for _, a := range list {
			total += a.n
		}
		if got := maxExcess(list, perSecond); got > burst+1e-6 {
			c.T().Errorf("key %s: %.2f + %g*t tokens in a period t, the maximum is %g + %g*t", key, got, perSecond, burst, perSecond)
		}
	}
	if total < minimum {
		c.T().Errorf("only %d tokens were taken in %v, want at least %d", total, c.Elapsed(), minimum)
	}
	c.T().Logf("%d tokens in %v, %d calls allowed by shares", total, c.Elapsed(), c.fromShare)
}

var abcde = []string{"a", "b", "c", "d", "e"}

const (
	burst = 40
	rate  = 200
)

func config() shared.Config {
	return shared.Config{Limit: ratelimit.Per(rate, time.Second), Burst: burst, Lease: 400 * time.Millisecond, Timeout: 50 * time.Millisecond, FailClosed: true, StartEmpty: true}
}

var faults = sim.Faults{Delay: sim.Exponential(time.Millisecond, 4*time.Millisecond), Drop: 0.02, Duplicate: 0.02, Reorder: 0.02}

// Without faults, clients get nearly all tokens that the limit allows.
func TestSimulationWithoutFaults(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			c := newCluster(w, config(), abcde...)
			time.Sleep(10 * time.Second)
			c.stopAll()
			c.check(burst, rate, int(0.95*3*rate*9.5))
		})
	})
}

// With FailClosed and StartEmpty, neither crashes nor a bad network allow more events. Nor does a change of the
// ring, if all nodes see it at the same time.
func TestSimulationKeepsTheLimit(t *testing.T) {
	for name, move := range map[string]bool{"owners stay": false, "owners move": true} {
		t.Run(name, func(t *testing.T) { testWithFaults(t, config(), move, burst, rate, 1000) })
	}
}

// testWithFaults runs a cluster with faults, and checks the limit burst + perSecond*t.
func testWithFaults(t *testing.T, config shared.Config, move bool, burst, perSecond float64, minimum int) {
	t.Helper()
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Faults: faults}, func(w *sim.World) {
			c := newCluster(w, config, abcde...)
			c.injectFaults(abcde, 40, move)
			c.stopAll()
			c.check(burst, perSecond, minimum)
			require.Equal(w.T(), config.FailClosed, c.fromShare == 0)
		})
	})
}

// While nodes have different versions of the ring, a key can have two owners. They allow at most
// twice the limit in addition.
func TestSimulationRingsDisagree(t *testing.T) {
	const changes, maxDelay = 6, time.Second
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Faults: faults}, func(w *sim.World) {
			rings := map[string]*ring.Ring{}
			for _, name := range abcde {
				r, err := ring.New(ring.Config{}, nodes(abcde)...)
				require.NoError(t, err)
				rings[name] = r
			}
			c := startCluster(w, config(), rings)
			random := w.Rand("changes")
			time.Sleep(2 * time.Second)
			for i := range changes {
				name := abcde[i/2%len(abcde)] // removed and then added again
				var updates sync.WaitGroup
				for _, node := range abcde {
					delay := time.Duration(random.Int64N(int64(maxDelay)))
					updates.Go(func() {
						time.Sleep(delay)
						if !rings[node].Remove(name) {
							_ = rings[node].Add(ring.Node{Name: name})
						}
					})
				}
				updates.Wait()
				time.Sleep(3 * time.Second)
			}
			c.stopAll()
			c.check(burst+2*rate*maxDelay.Seconds()*changes, rate, 1000)
			c.checkPeriods(2*time.Second, burst+2*rate*int(maxDelay/time.Second)+2*rate)
		})
	})
}

// checkPeriods fails the test if a key has got more than maximum tokens in any period of the given
// length. There is at most one change of the ring in such a period.
func (c *cluster) checkPeriods(length time.Duration, maximum int) {
	for _, key := range c.keys {
		first, sum := 0, 0
		list := c.admitted[key]
		for _, a := range list {
			for sum += a.n; a.at-list[first].at > length; first++ {
				sum -= list[first].n
			}
			if sum > maximum {
				c.T().Errorf("key %s: %d tokens in the %v before %v, the maximum is %d", key, sum, length, a.at, maximum)
			}
		}
	}
}

// Without FailClosed, the shares of the nodes allow at most the same limit in addition.
func TestSimulationShares(t *testing.T) {
	shares := config()
	shares.FailClosed = false
	testWithFaults(t, shares, false, 2*burst, 2*rate, 4000)
}

// By default, each start of an owner allows a burst in addition.
func TestSimulationFullStart(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Faults: faults}, func(w *sim.World) {
			startFull := config()
			startFull.StartEmpty = false
			c := newCluster(w, startFull, abcde...)
			c.injectFaults(abcde, 40, false)
			c.stopAll()
			c.check(burst*float64(c.starts-uint64(len(abcde))+1), rate, 1000)
		})
	})
}

func TestSimulationIsReproducible(t *testing.T) {
	run := func() (hash uint64) {
		sim.Run(t, sim.Config{Seed: 3, Faults: faults}, func(w *sim.World) {
			c := newCluster(w, config(), abcde...)
			c.injectFaults(abcde, 20, true)
			c.stopAll()
			hash = w.Hash()
		})
		return hash
	}
	first := run()
	for range 2 {
		require.Equal(t, first, run())
	}
}
