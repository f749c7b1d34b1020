// Package stack tests retries, balancer and breakers together, with the real clients and servers
// of net/http and gRPC. The connections are in memory, and the time is virtual.
//
// The tests check that a call runs twice only if it is safe to repeat, and these rules:
//
//  1. If one of three servers has one of six faults, at least 99% of the repeatable calls succeed, with
//     every policy. Only the default policy runs with a budget.
//  2. If up to five of 3, 6 or 20 servers refuse connections or have no route, and one works, all calls
//     succeed, with every policy.
//  3. If the DNS answer is partial or reordered, all calls succeed, with every policy.
//  4. If a minority of three or five servers is slow, hangs, answers 429 or 503, ignores attempts to
//     connect, or shuts down, at least 99% of the repeatable calls succeed with the default policy.
//
// The second and the last rule are tested at 1, 10 and 1,000 calls a second, and with a client that is
// new or has run before. By default, all cases of the first rule run, and a sample of the others. The
// flag -all runs every case.
//
// If most servers have one of the faults of the last rule, the attempts and the budget run out.
// "go test ./stack -all -v -run Minority" logs how many repeatable calls fail then.
//
// TestSnippetsKeepUpWithRoundRobin runs each snippet that has a balancer beside round robin with the same
// timeouts and retries, through overloads and faults of modelled servers. A snippet may serve at most 5
// points less of the calls, during the trouble and after it, except in the cells of knownMisses.
//
// TestZonesAndBackupsKeepUpWithRoundRobin does the same for the snippets for HTTP with zones and with backups.
//
// Both use the defaults of lb, breaker and retry.Budget, with busy and with quiet clients. No cell may stay
// down: one that is over 5 points below round robin soon after the trouble must have caught up 40 s later.
// The flag -seed gives other calls.
//
// Fixed cells miss what lies between them. So TestBalancerRecoversWhereRoundRobinDoes is a sweep: it draws the
// servers, the clients, the load, the timeout and one trouble at random, for a Balancer without breakers. It
// runs 40 scenarios by default. This command runs 2,000 others in about two minutes:
//
//	go test ./stack -v -run 'Recovers.*RoundRobin|StaysDown' -scenarios 2000 -seed 700001
package stack

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/retry"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A kind is the shape of a call.
type kind string

const (
	unary  kind = "unary"
	upload kind = "upload"
	stream kind = "stream"
)

// A fault is what a backend does wrong.
type fault string

const (
	healthy    fault = "healthy"
	refusing   fault = "refusing"   // accepts no connections
	unroutable fault = "unroutable" // has an address to which the client has no route
	silent     fault = "silent"     // ignores attempts to connect
	rejecting  fault = "rejecting"  // says at once that it has too many calls, and asks for 30 s
	failing    fault = "failing"    // runs the call, and says at once that it is unavailable
	slow       fault = "slow"       // takes 20 times as long
	hanging    fault = "hanging"    // runs the call, and never answers
	draining   fault = "draining"   // shuts down gracefully while calls are running
)

// A call is one operation of the client, with all its attempts.
type call struct {
	id         string
	kind       kind
	repeatable bool
}

// A client makes a call, and returns an error unless it gets the whole answer.
type client func(ctx context.Context, c call) error

// A protocol starts the servers of a service and returns their client.
type protocol func(t *testing.T, s *service, config lb.Config, policy retry.Policy) client

func fewestInFlight(_ lb.Request, candidates []lb.Candidate) (best int) {
	for i, c := range candidates {
		if c.InFlight() < candidates[best].InFlight() {
			best = i
		}
	}
	return best
}

var policies = []lb.Policy{
	lb.LatencyAware{},
	lb.RoundRobin{},
	lb.Weighted{},
	lb.Random{},
	lb.LeastConnections{},
	lb.PowerOfTwo{},
	lb.ConsistentHash{},
	lb.Maglev{},
	lb.PolicyFunc(fewestInFlight),
}

func TestCallsSurviveOneFaultyBackend(t *testing.T) {
	protocols := map[string]protocol{"http1": startHTTP1, "http2": startHTTP2, "proxy": startProxy, "grpc": startGRPC}
	for name, start := range protocols {
		for _, policy := range policies {
			for _, k := range []kind{unary, upload, stream} {
				for _, f := range []fault{refusing, rejecting, failing, slow, hanging, draining} {
					t.Run(fmt.Sprintf("%s/%v/%s/%s", name, policy, k, f), func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) { testCell(t, start, policy, k, f) })
					})
				}
			}
		}
	}
}

// testCell tests the default policy with the retry budget of the documented client. The other
// policies get no budget, because some keep sending a third of the calls to the faulty backend.
// Without a budget, no repeatable call may fail, so a few calls are enough.
func testCell(t *testing.T, start protocol, policy lb.Policy, k kind, f fault) {
	retries := retry.Policy{AttemptTimeout: time.Second}
	warmUp, calls := 6, 32
	_, isDefault := policy.(lb.LatencyAware)
	if isDefault {
		budget, err := retry.NewBudget(retry.BudgetConfig{})
		require.NoError(t, err)
		retries.Budget, warmUp, calls = budget, 100, 400
	}
	s := newService(3)
	t.Cleanup(func() { time.Sleep(time.Minute) }) // lets the goroutines of closed connections end
	send := start(t, s, lb.Config{Policy: policy, Seed: 1}, retries)
	for c, err := range sendCalls(t, send, k, 100, 0, warmUp) {
		require.NoError(t, err, "call %s before the fault", c.id)
	}

	faulty := s.backends[0]
	before := faulty.calls.Load()
	faulty.inject(f)
	var repeatable int
	var failures []error
	for c, err := range sendCalls(t, send, k, 100, warmUp, calls) {
		if c.repeatable {
			repeatable++
			if err != nil {
				failures = append(failures, err)
			}
			continue
		}
		require.LessOrEqual(t, s.runsOf(c.id), 1, "call %s is not repeatable", c.id)
		if f == refusing || f == slow {
			require.NoError(t, err, "call %s needs no second run", c.id)
		}
	}
	received := int(faulty.calls.Load() - before)
	t.Logf("%d of %d repeatable calls failed; the faulty backend got %d of %d calls", len(failures), repeatable, received, calls)
	require.LessOrEqual(t, len(failures), repeatable/100, "%v", failures)
	if isDefault {
		require.Less(t, received, calls/10)
	}
}

// sendCalls starts rate calls a second, of which every fourth is not repeatable, and waits for them.
func sendCalls(t *testing.T, send client, k kind, rate, first, count int) map[call]error {
	results := map[call]error{}
	var mu sync.Mutex
	var running sync.WaitGroup
	for i := first; i < first+count; i++ {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			c := call{id: strconv.Itoa(i), kind: k, repeatable: i%4 != 0}
			err := send(ctx, c)
			mu.Lock()
			defer mu.Unlock()
			results[c] = err
		})
		time.Sleep(time.Second / time.Duration(rate))
	}
	running.Wait()
	return results
}
