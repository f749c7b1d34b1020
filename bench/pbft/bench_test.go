//go:build unix

// Package pbft_test compares package pbft with CometBFT. README.md has the method and the results.
package pbft_test

import (
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

const (
	members     = 4
	commandSize = 100
	warmUp      = 500 * time.Millisecond
	measured    = 2 * time.Second
)

// A proposeFunc returns when the command is applied. Its first 8 bytes are a unique number.
type proposeFunc func(ctx context.Context, command []byte) error

// Each benchmark runs for a fixed time, so use -benchtime 1x.
func BenchmarkManyWaiting(b *testing.B) {
	b.Run("cometbft", func(b *testing.B) { measure(b, 2000, startCometBFT(b)) })
	b.Run("parley", func(b *testing.B) { measure(b, 2000, startParley(b, false)) })
	b.Run("parley-one-down", func(b *testing.B) { measure(b, 2000, startParley(b, true)) })
}

func BenchmarkOneAtATime(b *testing.B) {
	b.Run("cometbft", func(b *testing.B) { measure(b, 1, startCometBFT(b)) })
	b.Run("parley", func(b *testing.B) { measure(b, 1, startParley(b, false)) })
}

func processorTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func measure(b *testing.B, callers int, propose proposeFunc) {
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	var number atomic.Uint64
	load := func(d time.Duration) []time.Duration {
		var group errgroup.Group
		latencies, end := make([][]time.Duration, callers), time.Now().Add(d)
		for i := range callers {
			group.Go(func() error {
				for start := time.Now(); start.Before(end); start = time.Now() {
					command := make([]byte, commandSize)
					binary.BigEndian.PutUint64(command, number.Add(1))
					if err := propose(ctx, command); err != nil {
						return err
					}
					latencies[i] = append(latencies[i], time.Since(start))
				}
				return nil
			})
		}
		require.NoError(b, group.Wait())
		return slices.Concat(latencies...)
	}
	require.NoError(b, propose(ctx, make([]byte, commandSize)))
	load(warmUp)
	start, used := time.Now(), processorTime(b)
	latencies := load(measured)
	count := float64(len(latencies))
	b.ReportMetric(count/time.Since(start).Seconds(), "commands/s")
	b.ReportMetric(float64((processorTime(b)-used).Microseconds())/count, "cpu-µs/command")
	slices.Sort(latencies)
	b.ReportMetric(latencies[len(latencies)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(0, "ns/op")
}
