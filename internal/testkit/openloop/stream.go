package openloop

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// A Stream is the traffic of a test of recovery. It goes on through a fault, and only its last calls count.
type Stream struct {
	Rate    float64       // calls a second; above 0
	Timeout time.Duration // of each call
	Random  *rand.Rand    // draws the gaps between calls; with nil, they are equal

	CountFrom time.Duration // calls that begin earlier do not count
	Window    time.Duration // for how long calls count; then the stream ends
}

// A Tally is the result of a Stream. Its times count from the first call.
type Tally struct {
	Counted, Succeeded int
	LastFailure        time.Duration // when the last call that failed began, even if it does not count
	LastErr            error         // the error of that call
}

// Run makes the calls, and returns when all have ended. Their numbers count from 0.
func (s Stream) Run(call func(ctx context.Context, number int) error) (tally Tally) {
	var mu sync.Mutex
	var callers sync.WaitGroup
	start := time.Now()
	for number, due := 0, time.Duration(0); due < s.CountFrom+s.Window; number, due = number+1, due+s.gap() {
		time.Sleep(due - time.Since(start))
		callers.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), s.Timeout)
			defer cancel()
			err := call(ctx, number)
			mu.Lock()
			defer mu.Unlock()
			tally.add(due, due >= s.CountFrom, err)
		})
	}
	callers.Wait()
	return tally
}

func (s Stream) gap() time.Duration {
	gap := float64(time.Second) / s.Rate
	if s.Random != nil {
		gap *= s.Random.ExpFloat64()
	}
	return time.Duration(gap)
}

func (t *Tally) add(began time.Duration, counts bool, err error) {
	if err != nil && began >= t.LastFailure {
		t.LastFailure = began
		t.LastErr = err
	}
	if !counts {
		return
	}
	t.Counted++
	if err == nil {
		t.Succeeded++
	}
}

// CheckRecovered returns an error unless at least 99% of the counted calls have succeeded.
func (t Tally) CheckRecovered() error {
	if t.Counted > 0 && 100*t.Succeeded >= 99*t.Counted {
		return nil
	}
	return fmt.Errorf("only %d of %d calls have succeeded, want 99%%; the last error: %w", t.Succeeded, t.Counted, t.LastErr)
}
