// Package agetest checks that a system does not grow with its age. The table in verify/ageing uses it,
// and so do the adapters, which that module cannot import.
//
// The age of a system is the number of its events, such as deploys. Its live data stays the same.
// [Run] compares its measures up to the age N with those from 8 N to 10 N. Logs and files grow and
// shrink in cycles, so a measure fails only if all its old samples exceed the highest young one.
package agetest

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

var factor = flag.Int("ageing", 0, "multiply the ages of the sample by this `factor`, and also age the adapters")

// Scale multiplies the age N of the sample by the flag -ageing.
func Scale(age int) int { return age * max(*factor, 1) }

// SkipInSample skips a test that runs only with the flag -ageing.
func SkipInSample(t testing.TB) {
	if *factor == 0 {
		t.Skip("needs the flag -ageing")
	}
}

// A System is a running part of the library. Only Event is required.
type System struct {
	// Event ages the system by one event, and checks the results of its calls. The first i is 1.
	Event func(i int) error
	// Operation is the call whose cost is measured. The default is the whole event.
	Operation func() error
	// Settle waits until the background work of the earlier events has ended.
	Settle func()
	// Recover ends a fault that lasts for all events, and checks the results.
	Recover func() error
	// Status returns the handlers of package admin. They must show no problem, except before Recover
	// and at the Limit.
	Status func() []http.Handler
	// Limit is the error of a limit that the events reach after the age N. The status must show that.
	// The cost of refused calls is not measured.
	Limit error
	// Grows is the allowed growth, on all nodes together.
	Grows Growth

	Dir     string       // has all files of the system
	Sent    func() int64 // the bytes that all nodes have sent so far
	Encoded func() int64 // the size of the stored values, or the memory of the server that has them
	Cycle   Cycle
	// Timeout is how long the system may take to release what it holds, in a test with real time.
	Timeout time.Duration
}

// A Cycle has the bytes by which measures rise and fall, for example because whole files are allocated
// and deleted. Growth below that goes unnoticed.
type Cycle struct{ Heap, Disk, Encoded int64 }

// Run ages a system to 10 times the age n, which is at least 4. It measures the whole process, so no
// other test may run at the same time.
func Run(t testing.TB, n int, system System) {
	t.Helper()
	report, err := run(n, system)
	t.Log(report)
	if err != nil {
		t.Error(err)
	}
}

func run(n int, system System) (report string, err error) {
	a := &aged{System: system, window: n / 4}
	young, err := a.samplesAt(n/2, n*3/4)
	if err != nil {
		return "", err
	}
	var youngStatus error
	if a.Recover == nil {
		youngStatus = a.checkStatus() // before the last young sample, because its first call fills caches
	}
	last, err := a.samplesAt(n)
	if err != nil {
		return "", err
	}
	if a.refusal != nil {
		return "", fmt.Errorf("the young system is already at its limit: %w", a.refusal)
	}
	old, err := a.samplesAt(8*n, 9*n, 10*n)
	if err != nil {
		return "", err
	}
	c := comparison{peakOf(append(young, last...)), old, a.Grows, [measures]int64{heap: a.Cycle.Heap, disk: a.Cycle.Disk, encoded: a.Cycle.Encoded}}
	for start := time.Now(); c.check() != nil && time.Since(start) < a.Timeout; {
		time.Sleep(a.Timeout / 50)
		if err := a.measureHeld(&old[len(old)-1]); err != nil {
			return "", err
		}
	}
	return c.String(), errors.Join(youngStatus, c.check(), a.checkEnd())
}

// aged is a System with its age.
type aged struct {
	System
	age     int
	window  int   // the number of events or operations whose cost a sample has
	refusal error // of the latest event, if that has met the Limit
}

func (a *aged) advanceTo(age int) error {
	for a.age < age {
		a.age++
		a.refusal = a.Event(a.age)
		if a.refusal != nil && !errors.Is(a.refusal, a.Limit) {
			return fmt.Errorf("event %d: %w", a.age, a.refusal)
		}
	}
	return nil
}

func (a *aged) samplesAt(ages ...int) ([]sample, error) {
	samples := make([]sample, len(ages))
	for i, age := range ages {
		samples[i].age = age
		if err := a.measureCost(&samples[i]); err != nil {
			return nil, err
		}
		if a.Settle != nil {
			a.Settle()
		}
		if err := a.measureHeld(&samples[i]); err != nil {
			return nil, err
		}
	}
	return samples, nil
}

func (a *aged) checkEnd() error {
	if a.Limit != nil && a.refusal == nil {
		return fmt.Errorf("the last event has not met the limit %q", a.Limit)
	}
	if a.Recover != nil {
		if err := a.Recover(); err != nil {
			return fmt.Errorf("after the fault: %w", err)
		}
	}
	return a.checkStatus()
}

func (a *aged) checkStatus() error {
	var problems []string
	if a.Status != nil {
		for _, handler := range a.Status() {
			problems = append(problems, problemsOf(handler)...)
		}
	}
	switch {
	case a.refusal != nil && len(problems) == 0:
		return fmt.Errorf("at the age %d, the status has no problem, although calls fail: %w", a.age, a.refusal)
	case a.refusal == nil && len(problems) > 0:
		return fmt.Errorf("at the age %d, the status of the healthy system has problems: %s", a.age, strings.Join(problems, "; "))
	}
	return nil
}
