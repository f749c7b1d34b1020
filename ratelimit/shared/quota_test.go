package shared_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

func daily(quota int) shared.Config {
	return shared.Config{Limit: ratelimit.Per(quota, 24*time.Hour), Burst: quota, FailClosed: true}
}

// A fleet is a group of nodes on a healthy network. The first one owns the key "k".
type fleet struct {
	*sim.World
	names    []string
	limiters []*shared.Limiter
}

// testFleet runs a test with size nodes, of which the first members are in the ring.
func testFleet(t *testing.T, seed uint64, config shared.Config, size, members int, test func(t *testing.T, f *fleet)) {
	t.Helper()
	healthy := sim.Faults{Delay: sim.Uniform(time.Millisecond/2, time.Millisecond)}
	sim.Run(t, sim.Config{Seed: seed, Faults: healthy}, func(w *sim.World) {
		f := &fleet{World: w}
		for i := range size {
			f.names = append(f.names, fmt.Sprint("n", i))
		}
		r, err := ring.New(ring.Config{}, nodes(f.names[:members])...)
		require.NoError(w.T(), err)
		for i, name := range f.names {
			if owner, _ := r.Owner("k"); owner == name {
				f.names[0], f.names[i] = name, f.names[0]
			}
		}
		for _, name := range f.names {
			config.Transport, config.Ring = w.Join(name), r
			l, err := shared.Start(config)
			require.NoError(w.T(), err)
			defer l.Close()
			f.limiters = append(f.limiters, l)
			time.Sleep(27 * time.Millisecond) // the nodes do not tick together
		}
		time.Sleep(2 * time.Second)
		test(w.T(), f)
	})
}

func (f *fleet) take(node, n int) ratelimit.Decision {
	d, err := f.limiters[node].Take(context.Background(), "k", n)
	assert.NoError(f.T(), err)
	return d
}

// takeWithin repeats a call so often that its node keeps the key. It reports whether the call
// was allowed in time.
func (f *fleet) takeWithin(limit time.Duration, node, n int) bool {
	for began := time.Now(); time.Since(began) <= limit; time.Sleep(100 * time.Millisecond) {
		if f.take(node, n).Allowed {
			return true
		}
	}
	return false
}

// Calls of any size overlap, pause and give up. Afterwards, the client gets exactly the rest.
func TestOnlyAllowedCallsSpendAQuota(t *testing.T) {
	sim.Seeds(t, 20, func(t *testing.T, seed uint64) {
		const quota = 300
		size := 1 + int(seed%5)
		testFleet(t, seed, daily(quota), size, size, func(t *testing.T, f *fleet) {
			random := f.Rand("client")
			largest := 1 + random.IntN(20)
			spent := make([]int, 40)
			var calls sync.WaitGroup
			var denied, gaveUpAfterDenial atomic.Bool
			for i := range spent {
				l, n := f.limiters[random.IntN(size)], 1+random.IntN(largest)
				ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond<<random.IntN(8))
				calls.Go(func() {
					defer cancel()
					switch d, err := l.Take(ctx, "k", n); {
					case d.Allowed:
						spent[i] = n
					case err == nil:
						denied.Store(true)
					case denied.Load():
						gaveUpAfterDenial.Store(true)
					}
				})
				time.Sleep(100 * time.Microsecond << random.IntN(14))
			}
			calls.Wait()
			rest := quota
			for _, n := range spent {
				rest -= n
			}
			require.GreaterOrEqual(t, rest, 0)
			// The tokens come back within a lease, and a denial from just before that lasts for another one.
			allowed := f.takeWithin(2250*time.Millisecond, size-1, rest)
			if !allowed && gaveUpAfterDenial.Load() {
				// As SAFETY.md says, such a denial can last until the node removes the idle key.
				time.Sleep(1500 * time.Millisecond)
				allowed = f.take(size-1, rest).Allowed
			}
			require.True(t, allowed, "%d tokens are left", rest)
			require.False(t, f.takeWithin(2*time.Second, 0, 1))
		})
	})
}

func TestClientAtHalfOfTheLimitIsAllowed(t *testing.T) {
	for _, test := range []struct{ perSecond, burst, size, members int }{
		{1, 1, 3, 3}, {10, 1, 5, 5}, {100, 10, 20, 20}, {100, 10, 20, 3},
	} {
		config := shared.Config{Limit: ratelimit.Per(test.perSecond, time.Second), Burst: test.burst}
		testFleet(t, 1, config, test.size, test.members, func(t *testing.T, f *fleet) {
			for i := range 60 {
				require.True(t, f.take(i%test.size, 1).Allowed, "call %d of %+v", i, test)
				time.Sleep(2 * time.Second / time.Duration(test.perSecond))
			}
		})
	}
}

func TestDenialEndsWhenTokensAreReturned(t *testing.T) {
	testFleet(t, 1, daily(100), 3, 3, func(t *testing.T, f *fleet) {
		f.take(1, 1)
		f.take(1, 1) // leases tokens in advance
		for _, n := range []int{90, 98} {
			d := f.take(2, n)
			require.False(t, d.Allowed)
			require.Equal(t, time.Second, d.RetryAfter)
		}
		require.True(t, f.takeWithin(time.Second, 2, 98))
	})
}

// The owner grants all that it has, which is too little for the last caller.
func TestDenialEndsWhenTheRestOfAGrantIsReturned(t *testing.T) {
	for rest, sizes := range map[int][]int{8: {1, 1, 10}, 5: {5, 10}} {
		testFleet(t, 1, daily(10), 3, 3, func(t *testing.T, f *fleet) {
			var calls sync.WaitGroup
			for _, n := range sizes {
				// An answer wakes the callers in any order, and the largest could get all tokens.
				ctx := delayedCaller{t.Context(), func() { time.Sleep(time.Duration(n) * time.Millisecond) }}
				calls.Go(func() {
					d, err := f.limiters[1].Take(ctx, "k", n)
					assert.NoError(t, err)
					assert.Equal(t, n < 10, d.Allowed)
				})
				time.Sleep(time.Microsecond)
			}
			calls.Wait()
			require.Equal(t, time.Second, f.take(2, rest).RetryAfter)
			require.True(t, f.takeWithin(time.Second, 2, rest))
		})
	}
}

func TestDenialEndsWhenTheTokensOfACancelledCallAreReturned(t *testing.T) {
	testFleet(t, 1, daily(10), 3, 3, func(t *testing.T, f *fleet) {
		require.True(t, f.take(0, 1).Allowed)
		require.False(t, f.takeWithin(2*time.Second, 2, 10), "an earlier denial was right")
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		_, err := f.limiters[1].Take(ctx, "k", 9)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.Sleep(10 * time.Millisecond)
		require.False(t, f.take(2, 9).Allowed)
		require.True(t, f.takeWithin(1250*time.Millisecond, 2, 9))
	})
}

func TestLargerCallCountsOnAReturnAfterAShortDenial(t *testing.T) {
	config := daily(100)
	config.Limit = ratelimit.Per(2, time.Second)
	testFleet(t, 1, config, 3, 3, func(t *testing.T, f *fleet) {
		require.True(t, f.take(1, 5).Allowed)
		require.True(t, f.take(1, 5).Allowed) // leases 30 more tokens
		require.True(t, f.take(2, 60).Allowed)
		require.False(t, f.take(2, 1).Allowed)
		require.Equal(t, time.Second, f.take(2, 20).RetryAfter)
		time.Sleep(time.Second)
		require.True(t, f.take(2, 20).Allowed)
	})
}

func TestSpentQuotaHasItsTrueRetryAfter(t *testing.T) {
	testFleet(t, 1, daily(5), 3, 3, func(t *testing.T, f *fleet) {
		require.True(t, f.take(1, 5).Allowed)
		require.InDelta(t, 24.0/5, f.take(2, 1).RetryAfter.Hours(), 0.001)
		require.False(t, f.takeWithin(10*time.Second, 2, 1))
		require.EqualValues(t, 2, f.limiters[2].Stats().Requests, "the node asks again only once")
	})
}

// A delayedCaller stands for a goroutine that gets no processor when it begins to wait.
type delayedCaller struct {
	context.Context
	meanwhile func()
}

func (c delayedCaller) Done() <-chan struct{} {
	c.meanwhile()
	return c.Context.Done()
}

func TestCallerAsksAgainIfOthersTakeItsTokens(t *testing.T) {
	for _, losses := range []int{1, 31, 32} {
		testPair(t, daily(1000), func(t *testing.T, p *pair) {
			p.transport.fault.Store(func(context.Context) error { time.Sleep(time.Millisecond); return nil })
			lost := 0
			d, err := p.user.Take(delayedCaller{context.Background(), func() {
				if lost < losses {
					lost++
					time.Sleep(300 * time.Millisecond)
					require.True(t, p.take(p.user, 1).Allowed)
					time.Sleep(300 * time.Millisecond) // at this pace, the node leases nothing in advance
				}
			}}, "k", 1)
			require.NoError(t, err)
			require.Equal(t, losses, lost)
			require.Equal(t, losses < 32, d.Allowed)
			require.Equal(t, d.Allowed, d.RetryAfter == 0)
			require.LessOrEqual(t, d.RetryAfter, time.Second)
		})
	}
}

func TestOldFailuresDenyNoCall(t *testing.T) {
	config := daily(3)
	config.FailClosed, config.Timeout = false, 500*time.Millisecond
	testFleet(t, 1, config, 3, 3, func(t *testing.T, f *fleet) {
		f.Cut(f.names[1], f.names[0])
		require.True(t, f.take(1, 1).Allowed, "the share has one token")
		time.Sleep(2 * time.Second)
		require.Equal(t, time.Minute, f.take(1, 1).RetryAfter, "a pause does not fill the share")
		f.Heal()
		time.Sleep(2 * time.Second)
		require.True(t, f.take(1, 1).Allowed)
	})
}

func TestOwnerCountsAsDownForAboutALease(t *testing.T) {
	config := daily(3)
	config.Timeout = 500 * time.Millisecond
	testPair(t, config, func(t *testing.T, p *pair) {
		takeFiveKeys := func(want error) {
			var calls sync.WaitGroup
			for _, key := range abcde {
				calls.Go(func() {
					_, err := p.user.Take(t.Context(), key, 1)
					assert.ErrorIs(t, err, want)
				})
				synctest.Wait()
			}
			calls.Wait()
		}
		p.transport.fault.Store(hang)
		takeFiveKeys(shared.ErrUnavailable)
		p.transport.fault.Store(func(context.Context) error { time.Sleep(time.Millisecond); return nil })
		time.Sleep(2 * time.Second)
		takeFiveKeys(nil)
	})
}
