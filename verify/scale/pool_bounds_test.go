package scale

// In the cells of this file, the default policy loses clearly more calls during the fault than round robin.
// The values are the percentages that it may lose.
//
// With long calls, the successes of older calls delay the ejection of a backend that has begun to fail.
// Its quick failures leave no calls in flight, so the policy prefers it meanwhile.
// See docs/known-faults.md#quick-failures-shut-out-a-working-service.

// poolLimit returns why the default policy may be clearly worse than round robin in a cell, or "".
func poolLimit(c cell) string {
	if c.String() == "flaky/workers/stream/call=10m0s/timeout=none/rate=1/backends=2" {
		return "it loses 9% during the fault, and 3% together with the time after it, which no bound covers"
	}
	return ""
}

var (
	poolBounds = map[string]float64{
		// It loses 4.4%. The policy sends the dead backend so few calls that the successes of its older
		// ones interrupt each row of failures. So the ejection comes after 87 s instead of 2 s.
		"dead/open/even/call=1m0s/timeout=none/rate=100/backends=3": 5,

		// Each of these loses about one point less than its bound.
		"dead/open/even/call=10m0s/timeout=none/rate=1/backends=2":        12,
		"dead/open/even/call=10m0s/timeout=none/rate=1/backends=3":        9,
		"dead/open/even/call=10m0s/timeout=none/rate=10/backends=3":       6,
		"dead/open/mixed/call=10m0s/timeout=none/rate=1/backends=2":       10,
		"dead/open/stream/call=10m0s/timeout=none/rate=1/backends=2":      10,
		"dead/open/stream/call=10m0s/timeout=none/rate=1/backends=3":      9,
		"dead/workers/even/call=10m0s/timeout=none/rate=1/backends=2":     5,
		"dead/workers/stream/call=10m0s/timeout=none/rate=1/backends=2":   5,
		"dead/workers/stream/call=10m0s/timeout=none/rate=1/backends=3":   5,
		"errors/open/even/call=10m0s/timeout=none/rate=1/backends=2":      12,
		"errors/open/even/call=10m0s/timeout=none/rate=1/backends=3":      9,
		"errors/open/even/call=10m0s/timeout=none/rate=10/backends=3":     5,
		"errors/open/mixed/call=10m0s/timeout=none/rate=1/backends=2":     10,
		"errors/open/stream/call=10m0s/timeout=none/rate=1/backends=2":    10,
		"errors/open/stream/call=10m0s/timeout=none/rate=1/backends=3":    9,
		"errors/workers/even/call=10m0s/timeout=none/rate=1/backends=2":   5,
		"errors/workers/stream/call=10m0s/timeout=none/rate=1/backends=2": 5,
		"errors/workers/stream/call=10m0s/timeout=none/rate=1/backends=3": 5,
		"flaky/open/even/call=10m0s/timeout=none/rate=10/backends=3":      8,
		"flaky/open/even/call=1m0s/timeout=none/rate=10/backends=2":       11,
		"flaky/open/even/call=1m0s/timeout=none/rate=10/backends=3":       7,
		"flaky/open/mixed/call=1m0s/timeout=none/rate=1/backends=2":       13,
		"flaky/open/mixed/call=1m0s/timeout=none/rate=10/backends=2":      11,
		"flaky/open/stream/call=1m0s/timeout=none/rate=10/backends=2":     12,
		"flaky/open/stream/call=5s/timeout=none/rate=10/backends=2":       8,
		"flaky/workers/even/call=10m0s/timeout=none/rate=1/backends=2":    9,
		"flaky/workers/even/call=10m0s/timeout=none/rate=1/backends=3":    6,
		"flaky/workers/mixed/call=10m0s/timeout=none/rate=1/backends=2":   5,
		"flaky/workers/mixed/call=10m0s/timeout=none/rate=1/backends=3":   6,
		"flaky/workers/mixed/call=1m0s/timeout=none/rate=10/backends=2":   5,
		"flaky/workers/stream/call=10m0s/timeout=none/rate=1/backends=3":  7,
		"flaky/workers/stream/call=1m0s/timeout=none/rate=1/backends=2":   10,
		"flaky/workers/stream/call=1m0s/timeout=none/rate=10/backends=2":  6,
	}
	grpcPoolBounds = map[string]float64{
		// These lose 8% and 3%. The order of the goroutines changes that a little.
		"errors/open/even/call=10m0s/timeout=none/rate=1/backends=3":      11,
		"errors/open/stream/call=10m0s/timeout=none/rate=1/backends=3":    11,
		"errors/workers/even/call=10m0s/timeout=none/rate=1/backends=3":   6,
		"errors/workers/stream/call=10m0s/timeout=none/rate=1/backends=3": 6,
	}
	checkedPoolBounds = map[string]float64{
		// It loses 7.8%, by chance. A call that reaches the backend before the third failed check blocks one
		// of four workers for the whole fault. That happens 7 times in the 20 seeds of the cell, and 3 times
		// with round robin. In 300 seeds, both policies lose 6%.
		"hang/workers/even/call=1ms/timeout=10m0s/rate=0.05/backends=3": 10,
		"hang/workers/even/call=1ms/timeout=none/rate=0.05/backends=3":  10,
	}
)
