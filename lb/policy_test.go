package lb_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
)

func TestRoundRobinUsesTheGivenOrder(t *testing.T) {
	b := newBalancer(t, lb.Config{Policy: lb.RoundRobin{}}, backends(3)...)
	var names []string
	for range 9 {
		p := pick(t, b, lb.Request{})
		names = append(names, p.Backend().Name)
		p.Done(nil)
	}
	first := slices.Index([]string{"b0", "b1", "b2"}, names[0])
	for i, name := range names {
		require.Equal(t, fmt.Sprintf("b%d", (first+i)%3), name, "pick %d of %v", i, names)
	}
}

// If all clients began with the same backend, it would be overloaded when they start.
func TestRoundRobinBeginsAtRandom(t *testing.T) {
	seen := map[string]bool{}
	for seed := range uint64(64) {
		b := newBalancer(t, lb.Config{Policy: lb.RoundRobin{}, Seed: seed + 1}, backends(4)...)
		p := pick(t, b, lb.Request{})
		seen[p.Backend().Name] = true
	}
	require.Len(t, seen, 4)
}

func TestRoundRobinIgnoresWeights(t *testing.T) {
	b := newBalancer(t, lb.Config{Policy: lb.RoundRobin{}}, lb.Backend{Name: "a", Weight: 9}, lb.Backend{Name: "b"})
	require.Equal(t, map[string]int{"a": 50, "b": 50}, countCalls(t, b, 100))
}

// In every round each backend gets exactly as many calls as its weight. Its calls are spread over the
// round: it is never more than 3 calls ahead or behind, and never waits longer than 3 times its mean
// distance.
func TestWeightedIsExactAndSmooth(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 60 {
		n := 1 + random.IntN(12)
		all := backends(n)
		total := 0
		for i := range all {
			all[i].Weight = 1 + random.IntN(40)
			total += all[i].Weight
		}
		b := newBalancer(t, lb.Config{Policy: lb.Weighted{}, Seed: random.Uint64() | 1}, all...)
		counts, last := map[string]int{}, map[string]int{}
		offset := random.IntN(3 * total)
		countCalls(t, b, offset)
		for turn := range total {
			p := pick(t, b, lb.Request{})
			be := p.Backend()
			p.Done(nil)
			counts[be.Name]++
			mean := float64(total) / float64(be.Weight)
			if before, ok := last[be.Name]; ok {
				require.LessOrEqual(t, float64(turn-before), math.Ceil(3*mean), "weights %v", all)
			}
			last[be.Name] = turn
			for _, other := range all {
				due := float64(turn+1) * float64(other.Weight) / float64(total)
				require.InDelta(t, due, counts[other.Name], 3, "weights %v after %d", all, turn+1)
			}
		}
		for _, be := range all {
			require.Equal(t, be.Weight, counts[be.Name], "weights %v", all)
		}
	}
}

func TestWeightedWithManyHeavyBackendsIsExact(t *testing.T) {
	all := backends(2000)
	total := 0
	for i := range all {
		all[i].Weight = 1 + i%250
		total += all[i].Weight
	}
	b := newBalancer(t, lb.Config{Policy: lb.Weighted{}}, all...)
	counts := countCalls(t, b, total)
	for _, be := range all {
		require.Equal(t, be.Weight, counts[be.Name], be.Name)
	}
}

// Without load, policies that draw at random draw in proportion to the weights.
func TestRandomDrawsFollowWeights(t *testing.T) {
	for _, policy := range []lb.Policy{lb.Random{}, lb.LeastConnections{}, lb.PowerOfTwo{}} {
		all := backends(5)
		total := 0
		for i := range all {
			all[i].Weight = 1 + 3*i
			total += all[i].Weight
		}
		b := newBalancer(t, lb.Config{Policy: policy, Seed: 3}, all...)
		const picks = 40_000
		counts := countCalls(t, b, picks)
		for _, be := range all {
			chance := float64(be.Weight) / float64(total)
			deviation := math.Sqrt(picks * chance * (1 - chance))
			require.InDelta(t, picks*chance, counts[be.Name], 5*deviation, "%v: %s of weight %d", policy, be.Name, be.Weight)
		}
	}
}

func TestLeastConnectionsPicksTheLeastLoaded(t *testing.T) {
	all := backends(20)
	all[7].Weight = 4
	b := newBalancer(t, lb.Config{Policy: lb.LeastConnections{}, Seed: 1}, all...)
	random := rand.New(rand.NewPCG(3, 4))
	load := map[string]int{}
	var inFlight []lb.Pick
	for range 2000 {
		if len(inFlight) > 0 && random.IntN(3) == 0 {
			i := random.IntN(len(inFlight))
			load[inFlight[i].Backend().Name]--
			inFlight[i].Done(nil)
			inFlight = slices.Delete(inFlight, i, i+1)
			continue
		}
		p := pick(t, b, lb.Request{})
		name := p.Backend().Name
		for _, be := range all {
			ours := float64(load[name]) / float64(p.Backend().Weight)
			theirs := float64(load[be.Name]) / float64(max(be.Weight, 1))
			require.LessOrEqual(t, ours, theirs, "picked %s with %d calls in flight, but %s has %d", name, load[name], be.Name, load[be.Name])
		}
		load[name]++
		inFlight = append(inFlight, p)
	}
}

// When a backend gets a call, it has at most LoadFactor times its fair share of all calls in flight,
// rounded up.
func TestConsistentHashLimitsTheLoad(t *testing.T) {
	all := backends(10)
	all[3].Weight = 3
	b := newBalancer(t, lb.Config{Policy: lb.ConsistentHash{LoadFactor: 1.25}}, all...)
	random := rand.New(rand.NewPCG(5, 6))
	load, total := map[string]int{}, 0
	var inFlight []lb.Pick
	for range 8000 {
		if random.IntN(100) < 45 && len(inFlight) > 0 {
			i := random.IntN(len(inFlight))
			load[inFlight[i].Backend().Name]--
			total--
			inFlight[i].Done(nil)
			inFlight = slices.Delete(inFlight, i, i+1)
			continue
		}
		// Most requests have one of a few keys.
		p := pick(t, b, lb.Request{Key: fmt.Sprint(random.IntN(1 + random.IntN(20)))})
		be := p.Backend()
		load[be.Name]++
		total++
		inFlight = append(inFlight, p)
		require.LessOrEqual(t, float64(load[be.Name]), math.Ceil(1.25*float64(total)*float64(be.Weight)/12), "%s of %d", be.Name, total)
	}
	for i := range inFlight {
		inFlight[i].Done(nil)
	}
	for s := range b.Backends() {
		require.Zero(t, s.InFlight, s.Name)
	}
}

// Without load, equal keys go to the same backend. When a backend becomes unhealthy, only its keys move.
func TestHashingPoliciesAreConsistent(t *testing.T) {
	for _, tt := range []struct {
		policy lb.Policy
		moved  float64 // part of the other keys that may move
	}{{lb.ConsistentHash{}, 0}, {lb.Maglev{}, 0.05}} {
		b := newBalancer(t, lb.Config{Policy: tt.policy}, backends(10)...)
		const keys = 5000
		owners := func() (names [keys]string) {
			for key := range keys {
				p := pick(t, b, lb.Request{Key: fmt.Sprint("key", key)})
				names[key] = p.Backend().Name
				p.Done(nil)
			}
			return names
		}
		before := owners()
		require.Equal(t, before, owners(), "%v", tt.policy)
		require.NoError(t, b.SetHealth("b4", false))
		after := owners()
		moved := 0
		for key := range keys {
			require.NotEqual(t, "b4", after[key], "%v", tt.policy)
			if before[key] != "b4" && before[key] != after[key] {
				moved++
			}
		}
		require.LessOrEqual(t, float64(moved), tt.moved*keys, "%v", tt.policy)
		require.NoError(t, b.SetHealth("b4", true))
		require.Equal(t, before, owners(), "%v: the keys return when the backend is healthy again", tt.policy)
	}
}

// A backend that is four times slower than the others gets few calls. Once it is fast again, it gets its
// share.
func TestLatencyAwareFollowsLatency(t *testing.T) {
	c := newClock()
	b := newBalancer(t, lb.Config{Seed: 1, Now: c.now}, backends(5)...)
	run := func(slow string, n int) (share float64) {
		const concurrent = 5
		for range n / concurrent {
			var fast, slowCalls []lb.Pick
			for range concurrent {
				if p := pick(t, b, lb.Request{}); p.Backend().Name == slow {
					slowCalls = append(slowCalls, p)
				} else {
					fast = append(fast, p)
				}
			}
			c.advance(10e6)
			for i := range fast {
				fast[i].Done(nil)
			}
			if len(slowCalls) > 0 {
				c.advance(30e6)
			}
			for i := range slowCalls {
				slowCalls[i].Done(nil)
			}
			share += float64(len(slowCalls))
		}
		return share / float64(n)
	}
	run("b2", 2000)
	require.Less(t, run("b2", 5000), 0.05, "the share of a slow one among five")
	require.Greater(t, status(t, b, "b2").Latency, 2*status(t, b, "b1").Latency)
	random := rand.New(rand.NewPCG(7, 8))
	counts := map[string]int{}
	for i := range 20_000 {
		p := pick(t, b, lb.Request{})
		if i >= 10_000 {
			counts[p.Backend().Name]++
		}
		c.advance(time.Duration(10e6 * random.ExpFloat64()))
		p.Done(nil)
	}
	require.InDelta(t, 2000, counts["b2"], 400, "%v", counts)
}

// A backend gets a call again within half a minute, however slow it was. Otherwise the client would never
// notice that it has recovered.
func TestLatencyAwareRetriesSlowBackends(t *testing.T) {
	c := newClock()
	b := newBalancer(t, lb.Config{Seed: 1, Now: c.now, DisableEjection: true}, backends(10)...)
	for range 200 {
		p := pick(t, b, lb.Request{})
		c.advance(5 * time.Millisecond)
		if p.Backend().Name == "b6" {
			c.advance(time.Second)
			p.Done(errService)
			continue
		}
		p.Done(nil)
	}
	began := c.now()
	for {
		p := pick(t, b, lb.Request{})
		c.advance(5 * time.Millisecond)
		p.Done(nil)
		if p.Backend().Name == "b6" {
			break
		}
		require.Less(t, c.now().Sub(began), 30*time.Second)
	}
	require.Greater(t, c.now().Sub(began), time.Second)
}

func TestLatencyAwareToleratesOneSlowCall(t *testing.T) {
	c := newClock()
	b := newBalancer(t, lb.Config{Seed: 1, Now: c.now}, backends(1)...)
	for range 1000 {
		p := pick(t, b, lb.Request{})
		c.advance(10e6)
		p.Done(nil)
	}
	p := pick(t, b, lb.Request{})
	c.advance(1e9)
	p.Done(nil)
	require.Less(t, status(t, b, "b0").Latency.Milliseconds(), int64(30))
}

func TestPoliciesWithOneBackendAndNone(t *testing.T) {
	for _, policy := range policies() {
		b := newBalancer(t, lb.Config{Policy: policy})
		_, err := b.Pick(lb.Request{})
		require.ErrorIs(t, err, lb.ErrNoBackends, "%v", policy)
		require.NoError(t, b.Add(lb.Backend{Name: "only"}))
		for range 10 {
			p := pick(t, b, lb.Request{Tried: new(lb.Tried)})
			require.Equal(t, "only", p.Backend().Name)
			p.Done(nil)
		}
		require.True(t, b.Remove("only"))
		require.False(t, b.Remove("only"))
		_, err = b.Pick(lb.Request{})
		require.ErrorIs(t, err, lb.ErrNoBackends, "%v", policy)
	}
}

func TestEqualSeedsGiveEqualPicks(t *testing.T) {
	for _, policy := range policies() {
		run := func() (names []string) {
			c := newClock()
			b := newBalancer(t, lb.Config{Policy: policy, Seed: 11, Now: c.now}, backends(7)...)
			for i := range 200 {
				p := pick(t, b, lb.Request{Key: fmt.Sprint(i)})
				names = append(names, p.Backend().Name)
				c.advance(1e6)
				if i%3 > 0 {
					p.Done(nil)
				}
			}
			return names
		}
		require.Equal(t, run(), run(), "%v", policy)
	}
}

// shareUnderLightLoad makes ten calls a second, one at a time, and returns the share of the backend "small".
// Its calls take about 20 ms, and those of the others about othersLatency.
func shareUnderLightLoad(t *testing.T, b *lb.Balancer, c *clock, othersLatency time.Duration) (share float64) {
	const calls = 3000
	random := rand.New(rand.NewPCG(1, 1))
	for range calls {
		p, latency := pick(t, b, lb.Request{}), othersLatency
		if p.Backend().Name == "small" {
			share += 1.0 / calls
			latency = 20 * time.Millisecond
		}
		c.advance(time.Duration(float64(latency) * (0.5 + random.Float64())))
		p.Done(nil)
		c.advance(80 * time.Millisecond)
	}
	return share
}

func TestLatencyAwareFollowsWeightsUnderLightLoad(t *testing.T) {
	c := newClock()
	b := newBalancer(t, lb.Config{Seed: 1, Now: c.now}, lb.Backend{Name: "large", Weight: 95}, lb.Backend{Name: "small", Weight: 5})
	require.InDelta(t, 0.05, shareUnderLightLoad(t, b, c, 20*time.Millisecond), 0.02)
	require.Greater(t, shareUnderLightLoad(t, b, c, 200*time.Millisecond), 0.9, "a slow backend loses its calls despite its weight")
}

func TestLatencyAwareFollowsTheSlowStartUnderLightLoad(t *testing.T) {
	c := newClock()
	b := newBalancer(t, lb.Config{Seed: 1, Now: c.now, SlowStart: time.Hour}, backends(2)...)
	require.NoError(t, b.Set(append(backends(2), lb.Backend{Name: "small"})...))
	require.InDelta(t, 0.1/2.1, shareUnderLightLoad(t, b, c, 20*time.Millisecond), 0.02)
}

func TestLatencyAwareAvoidsAFailingBackendDespiteItsWeight(t *testing.T) {
	const calls = 3000
	c := newClock()
	b := newBalancer(t, lb.Config{Seed: 1, Now: c.now}, lb.Backend{Name: "large", Weight: 95}, lb.Backend{Name: "small", Weight: 5})
	random := rand.New(rand.NewPCG(1, 1))
	failures := 0
	for range calls {
		p := pick(t, b, lb.Request{})
		c.advance(20 * time.Millisecond)
		var err error
		if p.Backend().Name == "large" && random.Float64() < 0.1 {
			err = errBadRoute
			failures++
		}
		p.Done(err)
		c.advance(80 * time.Millisecond)
	}
	require.Less(t, failures, calls*3/100, "by weight alone, 9.5% would fail")
}
