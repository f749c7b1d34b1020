// Package parallel decides on which goroutines, and in which order, the calls of package quorum run.
//
// No result of the protocol depends on this package. It only makes calls cheap, and makes their order
// the same in every run of a simulation.
package parallel

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/wait"

	"golang.org/x/sync/errgroup"
)

// ErrExited is quorum.ErrExited.
var ErrExited = errors.New("quorum: call exited without returning")

const maxGoroutines = 1024 // of one call of Each

// Each calls f for all elements, many at a time, so that a Storage can sync their
// writes together. It returns the first error.
func Each[T any](elements []T, f func(i int, element T) error) error {
	var calls errgroup.Group
	var returned atomic.Int64
	for first := range min(maxGoroutines, len(elements)) {
		calls.Go(func() (err error) {
			wait.GrowStack()
			for i := first; i < len(elements); i += maxGoroutines {
				err = cmp.Or(err, f(i, elements[i]))
				returned.Add(1)
			}
			return err
		})
	}
	err := calls.Wait()
	if err == nil && returned.Load() != int64(len(elements)) {
		return ErrExited
	}
	return err
}

// EachInOrder is like Each, for calls of other nodes, whose order a simulation must repeat.
func EachInOrder[T any](order Order, elements []T, f func(i int, element T) error) error {
	return Each(elements, func(i int, element T) error {
		order.wait(i)
		return f(i, element)
	})
}

// InSequenceUnlessSlow calls f with 0 to n-1. That needs no goroutines if the calls are fast, as
// reads from a cache are. After the time limit, it makes the remaining calls in parallel.
func InSequenceUnlessSlow(n int, limit time.Duration, f func(i int)) {
	var next atomic.Int32
	var helpers sync.WaitGroup
	callNext := func() bool {
		i := int(next.Add(1)) - 1
		if i < n {
			f(i)
		}
		return i < n
	}
	helpers.Add(1)
	slow := time.AfterFunc(limit, func() {
		defer helpers.Done()
		for range n - int(next.Load()) {
			helpers.Go(func() {
				wait.GrowStack()
				callNext()
			})
		}
	})
	defer func() {
		if !slow.Stop() {
			helpers.Wait()
		}
	}()
	for callNext() {
	}
}
