package ordinary

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/ring"
)

const (
	user       = "user"
	tokenLease = time.Second // the default of Config.Lease

	// lateRefill is how long after its use a token may begin to refill. At the latest, the owner counts
	// it as used when the lease expires there.
	lateRefill = tokenLease * 9 / 8
	// rest is a time without calls after which all leases have ended, also one that the last call renewed.
	rest = 2 * tokenLease
)

// The client may exceed its limit. Only the allowed calls spend it.
func TestSharedLimitAgreesWithOneBucket(t *testing.T) {
	forSeeds(t, 150, func(t *testing.T, w world) {
		f := startFleet(w)
		defer f.close()
		if w.random.IntN(3) == 0 {
			f.restartOwner()
		}
		for range 3 {
			calls := oneOf(w.random, patterns...)
			count := between(w.random, 2, 200)
			pause := between(w.random, 100*ms, 20*time.Second) / time.Duration(count)
			cost := oneOf(w.random, 1, between(w.random, 1, 1+f.config.Burst/4))
			nodes := f.names[:1+w.random.IntN(len(f.names))]
			w.note("%d %s calls for up to %d tokens, every %v, on %v", count, calls, cost, pause, nodes)
			calls.offer(w.random, count, pause, func() func() {
				node := oneOf(w.random, nodes...)
				n := 1 + w.random.IntN(cost)
				return func() { f.take(node, n) }
			})
			f.checkAtRest(1)
			f.checkAtRest(1 + w.random.IntN(f.config.Burst))
		}
	})
}

// The client obeys half of the limit and half of the burst.
func TestSharedLimitServesAModestClient(t *testing.T) {
	forSeeds(t, 60, func(t *testing.T, w world) {
		f := startFleet(w)
		defer f.close()
		half := bucket{limit: ratelimit.Per(f.config.Limit.Events, 2*f.config.Limit.Period), burst: max(1, f.config.Burst/2)}
		calls := oneOf(w.random, patterns...)
		pause := min(half.timeFor(1), between(w.random, 5*ms, 200*ms))
		w.note("%s calls every %v", calls, pause)
		count := 0
		calls.offer(w.random, 400, pause, func() func() {
			if half.tokens() < 1 {
				return func() {}
			}
			half.take(1)
			count++
			node := oneOf(w.random, f.names...)
			return func() { f.take(node, 1) }
		})
		// A call can be denied while other nodes hold the tokens. With this margin, that must be rare,
		// but it can also meet a client that makes only a few calls.
		require.LessOrEqual(t, f.denied, max(1, count/100), "denials of %d calls", count)
	})
}

// A fleet is the nodes that share a limit.
type fleet struct {
	world
	config   shared.Config
	names    []string
	limiters map[string]*shared.Limiter
	stop     map[string]func()

	mu      sync.Mutex
	model   bucket // has given the tokens of all allowed calls
	given   int    // the sum of these tokens
	denied  int
	denials map[string]denial // by node
}

// A denial is the time for which a node may deny calls without asking the owner.
type denial struct {
	until       time.Time
	givenBefore int // fleet.given at its start
}

func startFleet(w world) *fleet {
	f := &fleet{world: w, model: drawBucket(w.random), limiters: map[string]*shared.Limiter{}, stop: map[string]func(){}}
	f.denials = map[string]denial{}
	for i := range between(w.random, 2, 12) {
		f.names = append(f.names, fmt.Sprint("n", i))
	}
	f.config = shared.Config{
		Ring: must(ring.New(ring.Config{}, ringNodes(f.names)...)), Name: "api",
		Limit: f.model.limit, Burst: f.model.burst, FailClosed: oneOf(w.random, true, false),
	}
	w.note("%v, burst %d, %d nodes, round trip %v", f.config.Limit, f.config.Burst, len(f.names), w.trip)
	for _, name := range f.names {
		f.start(name)
		time.Sleep(around(w.random, 30*ms)) // so that the nodes do not tick together
	}
	time.Sleep(rest)
	return f
}

func (f *fleet) start(name string) {
	config := f.config
	config.Transport = f.Join(name)
	f.limiters[name] = must(shared.Start(config))
	f.stop[name] = func() { closeAll(f.T(), f.limiters[name], config.Transport) }
}

func (f *fleet) close() {
	for _, name := range f.names {
		f.stop[name]()
	}
}

// restartOwner leaves a full bucket, and a failed request on each other node.
func (f *fleet) restartOwner() {
	owner, _ := f.config.Ring.Owner(user)
	f.note("restart the owner %s", owner)
	f.stop[owner]()
	for _, name := range without(f.names, owner) {
		d, _ := f.limiters[name].Take(f.T().Context(), user, 1)
		assert.Equal(f.T(), !f.config.FailClosed, d.Allowed, "the first call of a share")
	}
	f.start(owner)
	time.Sleep(between(f.random, rest, 10*rest))
}

// take makes a call, and checks what holds even while other nodes have leases.
func (f *fleet) take(node string, n int) ratelimit.Decision {
	f.mu.Lock()
	givenBefore := f.given
	f.mu.Unlock()
	d, err := f.limiters[node].Take(f.T().Context(), user, n)
	assert.NoError(f.T(), err)
	retryAt := time.Now().Add(d.RetryAfter)
	if !d.Allowed {
		time.Sleep(f.trip) // The model lacks the calls whose grants are still on their way.
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if d.Allowed {
		f.model.take(n)
		f.given += n
		assert.Greater(f.T(), f.model.tokens(), -rounding, "tokens after an allowed call")
		return d
	}
	f.denied++
	f.recordDenial(node, denial{retryAt, givenBefore})
	assert.Positive(f.T(), d.RetryAfter)
	// Tokens that other nodes hold can add one lease to the wait.
	if most := f.model.wait(n) + lateRefill + tokenLease; time.Until(retryAt) > most {
		f.T().Errorf("%v: %s denies %d of %.1f tokens for %v, want at most %v", f.Elapsed(), node, n, f.model.tokens(), d.RetryAfter, most)
	}
	return d
}

// recordDenial begins or prolongs the denial of a node. The caller holds mu.
func (f *fleet) recordDenial(node string, next denial) {
	last := f.denials[node]
	if time.Now().Before(last.until) {
		next.givenBefore = last.givenBefore
	}
	if next.until.After(last.until) {
		f.denials[node] = next
	}
}

// givenDuringDenial returns the tokens of which a node may not know, unless it asks the owner.
func (f *fleet) givenDuringDenial(node string) int {
	if last := f.denials[node]; time.Now().Before(last.until) {
		return f.given - last.givenBefore
	}
	return 0
}

// checkAtRest makes a call when no node has a lease. The decision must then be that of the model. As Take
// says, a node that repeats a denial does not count the tokens that others have taken since in RetryAfter.
func (f *fleet) checkAtRest(n int) {
	t := f.T()
	time.Sleep(rest)
	before := f.model
	fewest := before.tokensAt(time.Now().Add(-lateRefill)) - rounding
	wait := before.wait(n)
	node := oneOf(f.random, f.names...)
	f.note("take %d of %.1f tokens on %s", n, before.tokens(), node)
	unknown, requests := f.givenDuringDenial(node), f.limiters[node].Stats().Requests
	d := f.take(node, n)
	if f.limiters[node].Stats().Requests > requests {
		unknown = 0
	}
	most := before.tokens() + rounding
	if d.Allowed {
		requireBetween(t, "Remaining", d.Remaining, int(fewest)-n, int(most)-n)
		return
	}
	require.Less(t, fewest, float64(n), "tokens at a denial")
	requireBetween(t, "Remaining", d.Remaining, int(fewest), int(most))
	requireBetween(t, "RetryAfter", d.RetryAfter, before.wait(n-unknown)-f.trip, wait+lateRefill+f.trip)
	if d.RetryAfter >= wait-f.trip && d.RetryAfter < time.Minute { // Idle nodes need processor time too.
		time.Sleep(d.RetryAfter)
		require.True(t, f.take(node, n).Allowed, "the call after RetryAfter")
	}
}
