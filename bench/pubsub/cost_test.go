//go:build unix

package pubsub_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/parley-go/parley/pubsub"
)

func processorTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	check(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkSlowHandlers reports the processor time for a message. One handler returns in each
// millisecond, however many there are, so that results share syncs equally often.
func BenchmarkSlowHandlers(b *testing.B) {
	messages := 2000
	if testing.Short() {
		messages = 20
	}
	for _, handlers := range []int{10, 1000} {
		b.Run(fmt.Sprintf("handlers=%d/impl=parley", handlers), func(b *testing.B) {
			log := openParley(b, false).(parleyLog)
			fill(b, log, messages, 64)
			before := processorTime(b)
			for b.Loop() {
				start := time.Now()
				check(b, log.consumeWith("billing", messages, handlers, func(m pubsub.Message) {
					<-time.After(time.Duration(m.Offset)*time.Millisecond - time.Since(start))
				}))
			}
			b.ReportMetric(float64(processorTime(b)-before)/float64(b.N*messages), "cpu-ns/message")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkSmallTopics reports the disk space of 100 topics, each with one message and one group.
func BenchmarkSmallTopics(b *testing.B) {
	b.Run("topics=100/impl=parley", func(b *testing.B) {
		var size int64
		for b.Loop() {
			dir := b.TempDir()
			log, err := pubsub.OpenLog(dir, pubsub.LogConfig{})
			check(b, err)
			for i := range 100 {
				_, err := log.Append(b.Context(), strconv.Itoa(i), "", []byte("x"))
				check(b, err)
				ctx, cancel := context.WithCancel(b.Context())
				err = log.Consume(ctx, strconv.Itoa(i), pubsub.Group{Name: "billing"}, func(context.Context, pubsub.Message) error {
					cancel()
					return nil
				})
				if !errors.Is(err, context.Canceled) {
					b.Fatal(err)
				}
			}
			check(b, log.Close())
			check(b, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
				if err == nil {
					size += info.Size()
				}
				return err
			}))
		}
		b.ReportMetric(float64(size)/float64(b.N)/1e6, "MB")
		b.ReportMetric(0, "ns/op")
	})
}
