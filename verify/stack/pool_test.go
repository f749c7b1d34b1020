package stack

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/retry"
)

var allCells = flag.Bool("all", false, "run all cells of the tables, not only a sample")

// A cell is one run of a client against a service of which some backends have the same fault.
type cell struct {
	protocol     string
	policy       lb.Policy
	size, faulty int // numbers of backends
	fault        fault
	rate         int  // calls a second
	newClient    bool // the client and its budget are new, and the faulty backends have never worked
}

func (c cell) String() string {
	age := "old"
	if c.newClient {
		age = "new"
	}
	return fmt.Sprintf("%s/%v/%dof%d/%s/%dps/%s", c.protocol, c.policy, c.faulty, c.size, c.fault, c.rate, age)
}

// cellsOf returns the cells for up to five faulty backends, all rates and both ages of the client.
func cellsOf(protocol string, policy lb.Policy, sizes []int, faults ...fault) (cells []cell) {
	for _, size := range sizes {
		for faulty := 1; faulty < min(size, 6); faulty++ {
			for _, f := range faults {
				for _, rate := range []int{1, 10, 1000} {
					cells = append(cells,
						cell{protocol, policy, size, faulty, f, rate, false},
						cell{protocol, policy, size, faulty, f, rate, true})
				}
			}
		}
	}
	return cells
}

// runCells runs all cells, or a sample. sampleStep is the distance between the cells of the sample. It
// should be a prime, so that it is no multiple of the size of a dimension.
func runCells(t *testing.T, cells []cell, sampleStep int, test func(*testing.T, cell)) {
	for i, c := range cells {
		if *allCells || i%sampleStep == 0 {
			t.Run(c.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(t, c) })
			})
		}
	}
}

// run makes calls while the backends have their fault, and returns their results. An old client
// first makes warmUp calls while all backends work.
func (c cell) run(t *testing.T, k kind, warmUp, calls int) map[call]error {
	budget, err := retry.NewBudget(retry.BudgetConfig{})
	require.NoError(t, err)
	s := newService(c.size)
	t.Cleanup(func() { time.Sleep(time.Minute) }) // lets the goroutines of closed connections end
	start := map[string]protocol{"bare": startBare, "http1": startHTTP1, "http2": startHTTP2, "proxy": startProxy, "grpc": startGRPC}[c.protocol]
	send := start(t, s, lb.Config{Policy: c.policy, Seed: 1}, retry.Policy{AttemptTimeout: time.Second, Budget: budget})
	if !c.newClient {
		for call, err := range sendCalls(t, send, k, c.rate, 0, warmUp) {
			require.NoError(t, err, "call %s before the fault", call.id)
		}
	}
	for _, b := range s.backends[:c.faulty] {
		b.inject(c.fault)
	}
	results := sendCalls(t, send, k, c.rate, warmUp, calls)
	for call := range results {
		if !call.repeatable {
			require.LessOrEqual(t, s.runsOf(call.id), 1, "call %s is not repeatable", call.id)
		}
	}
	return results
}

// The calls are uploads, because their bodies have to arrive whole at the backend that works.
func TestNoCallFailsWhileUpToFiveBackendsAcceptNoConnections(t *testing.T) {
	var cells []cell
	for _, protocol := range []string{"bare", "http1", "http2", "proxy", "grpc"} {
		for _, policy := range policies {
			cells = append(cells, cellsOf(protocol, policy, []int{3, 6, 20}, refusing, unroutable)...)
		}
	}
	runCells(t, cells, 149, func(t *testing.T, c cell) {
		for call, err := range c.run(t, upload, 5, 24) {
			require.NoError(t, err, "call %s", call.id)
		}
	})
}

// If most backends are faulty, the test only logs how many calls have failed.
func TestDefaultPolicySurvivesAFaultyMinority(t *testing.T) {
	var cells []cell
	for _, protocol := range []string{"http1", "grpc"} {
		cells = append(cells, cellsOf(protocol, lb.LatencyAware{}, []int{3, 5}, silent, rejecting, failing, slow, hanging, draining)...)
	}
	runCells(t, cells, 61, func(t *testing.T, c cell) {
		var repeatable, failed int
		var example error
		calls := max(400, 2*c.rate) // the calls go on after the first attempts have timed out
		for call, err := range c.run(t, unary, 100, calls) {
			if !call.repeatable {
				continue
			}
			repeatable++
			if err != nil {
				failed++
				example = err
			}
		}
		t.Logf("%d of %d repeatable calls failed", failed, repeatable)
		if 2*c.faulty < c.size {
			require.LessOrEqual(t, failed, repeatable/100, "for example: %v", example)
		}
	})
}
