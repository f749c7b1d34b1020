package pubsub

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// filledLog returns a log on the real disk, to which 64 callers have appended n messages of 1 KiB.
func filledLog(b *testing.B, n int) *Log {
	l, err := OpenLog(b.TempDir(), LogConfig{ProgressSyncDelay: *syncDelay})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, l.Close()) })
	value := make([]byte, 1<<10)
	var count atomic.Int64
	var callers sync.WaitGroup
	for caller := range 64 {
		callers.Go(func() {
			for count.Add(1) <= int64(n) {
				if _, err := l.Append(context.Background(), "t", strconv.Itoa(caller), value); !assert.NoError(b, err) {
					return
				}
			}
		})
	}
	callers.Wait()
	return l
}

func BenchmarkAppend(b *testing.B) { filledLog(b, b.N) }

func BenchmarkRead(b *testing.B) {
	l := filledLog(b, min(b.N, 100_000))
	b.ResetTimer()
	for n := 0; ; {
		for _, err := range l.Read(b.Context(), "t", Oldest) {
			if err != nil {
				b.Fatal(err)
			}
			if n++; n == b.N {
				return
			}
		}
	}
}

func BenchmarkConsume(b *testing.B) {
	for _, concurrent := range []int{1, 64} {
		b.Run(fmt.Sprint(concurrent), func(b *testing.B) {
			l := filledLog(b, b.N)
			ctx, cancel := context.WithCancel(b.Context())
			defer cancel()
			var count atomic.Int64
			b.ResetTimer()
			err := l.Consume(ctx, "t", Group{Name: "g", Concurrent: concurrent}, func(context.Context, Message) error {
				if count.Add(1) == int64(b.N) {
					cancel()
				}
				return nil
			})
			require.ErrorIs(b, err, context.Canceled)
		})
	}
}

// BenchmarkSmallTopics reports the disk space of 100 topics, each with one message and one group.
func BenchmarkSmallTopics(b *testing.B) {
	var size int64
	for b.Loop() {
		dir := b.TempDir()
		l, err := OpenLog(dir, LogConfig{})
		require.NoError(b, err)
		for i := range 100 {
			_, err := l.Append(b.Context(), strconv.Itoa(i), "", []byte("x"))
			require.NoError(b, err)
			ctx, cancel := context.WithCancel(b.Context())
			err = l.Consume(ctx, strconv.Itoa(i), Group{Name: "billing"}, func(context.Context, Message) error {
				cancel()
				return nil
			})
			require.ErrorIs(b, err, context.Canceled)
		}
		require.NoError(b, l.Close())
		require.NoError(b, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil {
				size += info.Size()
			}
			return err
		}))
	}
	b.ReportMetric(float64(size)/float64(b.N)/1e6, "MB")
	b.ReportMetric(0, "ns/op")
}
