//go:build linux

package network

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// An operation is one command or call. It has a time limit.
type operation func() error

// randomBytes returns a body that cannot be compressed.
func randomBytes(size int) []byte {
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	return body
}

// outcomes collects the results of operations. Only try is safe for concurrent use.
type outcomes struct {
	mu        sync.Mutex
	latencies []time.Duration // of the successes
	failures  int
}

func (o *outcomes) try(op operation) (ok bool) {
	began := time.Now()
	err := op()
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		o.failures++
		return false
	}
	o.latencies = append(o.latencies, time.Since(began))
	return true
}

// medianIn returns the median latency as a multiple of unit. A failure counts as infinitely slow.
func (o *outcomes) medianIn(unit time.Duration) float64 {
	middle := (len(o.latencies) + o.failures) / 2
	if middle >= len(o.latencies) {
		return math.Inf(1)
	}
	slices.Sort(o.latencies)
	return float64(o.latencies[middle]) / float64(unit)
}

// inSequence runs operations one at a time. Random pauses keep them out of step with timers and other cells.
func inSequence(count int, op operation) *outcomes {
	var o outcomes
	for range count {
		time.Sleep(rand.N(100 * time.Millisecond))
		o.try(op)
	}
	return &o
}

// atIntervals starts operations whether or not the earlier ones have ended, and waits for all of them.
func atIntervals(count int, interval time.Duration, op operation) *outcomes {
	var o outcomes
	var running sync.WaitGroup
	pause := rand.N(interval) // out of step with other cells
	for range count {
		time.Sleep(pause)
		running.Go(func() { o.try(op) })
		pause = interval
	}
	running.Wait()
	return &o
}

const retryInterval = 100 * time.Millisecond

// A load has callers that each repeat an operation, until stop.
type load struct {
	successes, failures atomic.Int64
	stopped             atomic.Bool
	callers             sync.WaitGroup
}

func startLoad(callers int, op operation) *load {
	var l load
	for range callers {
		l.callers.Go(func() {
			for !l.stopped.Load() {
				if op() == nil {
					l.successes.Add(1)
					continue
				}
				l.failures.Add(1)
				time.Sleep(retryInterval)
			}
		})
	}
	return &l
}

// successesIn waits for a period, and returns how many operations have succeeded in it.
func (l *load) successesIn(period time.Duration) int {
	before := l.successes.Load()
	time.Sleep(period)
	return int(l.successes.Load() - before)
}

func (l *load) stop() {
	l.stopped.Store(true)
	l.callers.Wait()
}

// await repeats an operation until it succeeds. After a minute, it returns the last error.
func await(op operation) error {
	deadline := time.Now().Add(time.Minute)
	for {
		err := op()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(retryInterval)
	}
}

// recoveryLimit is the result of timeUntil if no attempt succeeds.
const recoveryLimit = 20 * time.Second

// timeUntil returns the time until an operation succeeds. Its attempts overlap, so that one that hangs
// does not hide a recovery.
func timeUntil(op operation) time.Duration {
	began := time.Now()
	succeeded := make(chan struct{})
	succeed := sync.OnceFunc(func() { close(succeeded) })
	for time.Since(began) < recoveryLimit {
		go func() {
			if op() == nil {
				succeed()
			}
		}()
		select {
		case <-succeeded:
			return time.Since(began)
		case <-time.After(retryInterval):
		}
	}
	return recoveryLimit
}
