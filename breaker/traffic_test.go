package breaker_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// endless is longer than every run of these tests.
const endless = 1000 * time.Hour

// A dependency decides how long a call takes that begins now, and how it ends.
type dependency func(r *rand.Rand, now time.Duration) (time.Duration, breaker.Outcome)

// endsAfter ends each call after half to one and a half times the length.
func endsAfter(length time.Duration, o breaker.Outcome) dependency {
	return func(r *rand.Rand, _ time.Duration) (time.Duration, breaker.Outcome) {
		return time.Duration((0.5 + r.Float64()) * float64(length)), o
	}
}

func timesOut(timeout time.Duration) dependency {
	return func(*rand.Rand, time.Duration) (time.Duration, breaker.Outcome) { return timeout, breaker.Failure }
}

var (
	failsAtOnce    = endsAfter(time.Millisecond, breaker.Failure)
	answersQuickly = endsAfter(50*time.Millisecond, breaker.Success)
)

// refusesShare fails a share of the calls at once, and gives the others to d.
func refusesShare(share float64, d dependency) dependency {
	return func(r *rand.Rand, now time.Duration) (time.Duration, breaker.Outcome) {
		if r.Float64() < share {
			return failsAtOnce(r, now)
		}
		return d(r, now)
	}
}

// changesAt is one dependency until a time, and another from then on.
func changesAt(at time.Duration, before, after dependency) dependency {
	return func(r *rand.Rand, now time.Duration) (time.Duration, breaker.Outcome) {
		if now < at {
			return before(r, now)
		}
		return after(r, now)
	}
}

// traffic is a stream of calls through a new breaker. They arrive at random times, whatever the earlier ones do.
type traffic struct {
	config     breaker.Config
	rate       float64 // calls a second
	dependency dependency
	from, to   time.Duration // when calls are counted; the run ends at to

	endsWhenRejected bool
}

// trafficCounts are the calls of a run, by what has happened to them.
type trafficCounts struct{ admitted, rejected, failedSlowly int }

func (tr traffic) run(t *testing.T, seed uint64) (n trafficCounts) {
	synctest.Test(t, func(t *testing.T) {
		tr.config.Seed = seed
		b := newBreaker(t, tr.config)
		r := rand.New(rand.NewPCG(seed, 1))
		for began := time.Now(); time.Since(began) < tr.to; {
			time.Sleep(time.Duration(r.ExpFloat64() / tr.rate * float64(time.Second)))
			now := time.Since(began)
			if now < tr.from {
				tr.call(t, b, r, now, new(trafficCounts))
				continue
			}
			tr.call(t, b, r, now, &n)
			if tr.endsWhenRejected && n.rejected > 0 {
				return
			}
		}
	})
	return n
}

func (tr traffic) call(t *testing.T, b *breaker.Breaker, r *rand.Rand, now time.Duration, n *trafficCounts) {
	p, err := b.Acquire(t.Context())
	if err != nil {
		n.rejected++
		return
	}
	n.admitted++
	takes, o := tr.dependency(r, now)
	if o == breaker.Failure && takes > time.Second {
		n.failedSlowly++
	}
	time.AfterFunc(takes, func() { p.Report(o) })
}

func TestQuickFailuresAmongLongCallsDoNotOpenANewBreaker(t *testing.T) {
	for _, c := range []struct {
		rate, failing float64
		length        time.Duration
	}{
		{rate: 100, failing: 0.02, length: time.Minute},
		{rate: 10, failing: 0.05, length: time.Minute},
		{rate: 200, failing: 0.05, length: 2 * time.Second},
	} {
		t.Run(fmt.Sprintf("%v calls a second of %v", c.rate, c.length), func(t *testing.T) {
			working := refusesShare(c.failing, endsAfter(c.length, breaker.Success))
			require.Zero(t, traffic{rate: c.rate, dependency: working, to: 4 * c.length}.run(t, 1).rejected)
		})
	}
}

// Forty calls fail at once during a successful one. A window needs the settings that the comments
// of Config advise: docs/known-faults.md#quick-failures-shut-out-a-working-service
func TestQuickFailuresAmongLongCallsDoNotOpenTheBreakerAgainAfterAnOutage(t *testing.T) {
	recovers := changesAt(10*time.Second, failsAtOnce, refusesShare(0.02, endsAfter(20*time.Second, breaker.Success)))
	for name, config := range map[string]breaker.Config{
		"default":     {},
		"Consecutive": {Consecutive: 85, ProbeInterval: time.Minute},
		"window":      {WindowCalls: 180, MinimumCalls: 180, ProbeInterval: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			n := traffic{config: config, rate: 100, dependency: recovers, from: 2 * time.Minute, to: 4 * time.Minute}.run(t, 1)
			require.Zero(t, n.rejected)
		})
	}
}

func TestOutageOpensTheBreakerInTime(t *testing.T) {
	longCalls := endsAfter(20*time.Second, breaker.Success)
	quickErrors := endsAfter(100*time.Millisecond, breaker.Failure)
	hang := timesOut(30 * time.Second)
	for _, c := range []struct {
		name          string
		consecutive   int
		rate          float64
		usual, outage dependency
		begins        time.Duration
		maxCalls      int // that reach the service during the outage
	}{
		// Until a call times out, this looks like a working service with long calls.
		{"most calls hang", 5, 100, answersQuickly, refusesShare(0.1, hang), time.Second, 3200},
		{"most calls never end", 5, 300, answersQuickly, refusesShare(0.1, timesOut(endless)), time.Second, 11_000}, // 1,000 failures
		{"half of the calls hang", 20, 100, answersQuickly, refusesShare(0.5, hang), time.Second, 100},

		// A breaker that compared the failures with the running calls would need two timeouts for these.
		{"all calls hang", 5, 10, answersQuickly, hang, time.Second, 360},
		{"all calls hang from the start", 5, 10, nil, hang, 0, 360},

		// The running calls delay these until the first calls end.
		{"most calls hang from the start", 5, 10, nil, refusesShare(0.1, hang), 0, 360},
		{"most calls are cancelled from the start", 5, 10, nil, refusesShare(0.1, endsAfter(10*time.Second, breaker.Canceled)), 0, 700},
		{"hedges cancel half of the calls from the start", 5, 100, nil, refusesShare(0.5, endsAfter(200*time.Millisecond, breaker.Canceled)), 0, 100},

		{"before the first long call ends", 5, 100, longCalls, quickErrors, 5 * time.Second, 600},
		{"while the first long calls end", 5, 100, longCalls, quickErrors, 15 * time.Second, 3000},
		{"among long calls", 5, 100, longCalls, quickErrors, time.Minute, 3000},
	} {
		t.Run(c.name, func(t *testing.T) {
			tr := traffic{
				config: breaker.Config{Consecutive: c.consecutive}, rate: c.rate, dependency: changesAt(c.begins, c.usual, c.outage),
				from: c.begins, to: c.begins + time.Minute, endsWhenRejected: true,
			}
			for seed := uint64(1); seed <= 3; seed++ {
				require.LessOrEqual(t, tr.run(t, seed).admitted, c.maxCalls, "seed %d", seed)
			}
		})
	}
}

// passesProbes answers a call that comes after a pause of a second, and gives the others to d.
func passesProbes(d dependency) dependency {
	var previous time.Duration
	return func(r *rand.Rand, now time.Duration) (time.Duration, breaker.Outcome) {
		pause := now - previous
		previous = now
		if pause > time.Second {
			return answersQuickly(r, now)
		}
		return d(r, now)
	}
}

// overloadedServer does 100 calls a second in order, also those whose callers have left after 5 s. It
// refuses a fifth of the calls while its queue is longer than 100 ms.
func overloadedServer() dependency {
	const timeout = 5 * time.Second
	var emptyAt time.Duration
	return func(r *rand.Rand, now time.Duration) (time.Duration, breaker.Outcome) {
		if emptyAt-now > 100*time.Millisecond && r.Float64() < 0.2 {
			return failsAtOnce(r, now)
		}
		emptyAt = max(emptyAt, now) + time.Duration(r.ExpFloat64()*float64(10*time.Millisecond))
		if takes := emptyAt - now + 40*time.Millisecond; takes < timeout {
			return takes, breaker.Success
		}
		return timeout, breaker.Failure
	}
}

// These services can get all calls for a timeout in each cycle.
func TestFewCallsTimeOutAtAServiceThatPassesItsProbesAndFailsAgain(t *testing.T) {
	hang := timesOut(5 * time.Second)
	for _, c := range []struct {
		name        string
		consecutive int
		rate        float64
		outage      dependency
		maxShare    float64
	}{
		{"it refuses a quarter", 5, 100, passesProbes(refusesShare(0.25, hang)), 0.4},
		{"it refuses half", 20, 100, passesProbes(refusesShare(0.5, hang)), 0.1},
		{"it sheds load", 5, 300, overloadedServer(), 0.25},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := traffic{
				config: breaker.Config{Consecutive: c.consecutive}, rate: c.rate,
				dependency: changesAt(time.Second, answersQuickly, c.outage), to: 200 * time.Second,
			}.run(t, 1)
			share := float64(n.failedSlowly) / float64(n.admitted+n.rejected)
			t.Logf("%.1f%% of the calls time out", 100*share)
			require.LessOrEqual(t, share, c.maxShare)
		})
	}
}
