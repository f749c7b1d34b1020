// Package processor measures the processor time of a benchmark.
package processor

import (
	"syscall"
	"testing"
	"time"
)

// Time returns the processor time that this process has used so far. Other processes disturb it
// less than they disturb elapsed time.
func Time(b testing.TB) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
