package kafka

import (
	"context"
	"flag"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/pubsub"
)

var backlog = flag.Int("backlog", 80_000, "how many `records` of 1 KiB TestMemoryIsBoundedForEachPartition produces")

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The backlog waits behind postponed keys. Then it is handled, except for a few records, which
// must not keep their neighbors in memory.
func TestMemoryIsBoundedForEachPartition(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		producer := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
		for first := 0; first < *backlog; first += 1000 {
			records := numbered(first, 1000, 400)
			for _, r := range records {
				r.Value = fmt.Appendf(nil, "%-1024s", r.Value)
			}
			if first%(*backlog/20) < 1000 {
				records[0].Key = nil
			}
			require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
		}
		producer.Close()
		before, reopens := liveHeap(), time.Now().Add(time.Minute)
		p := c.start(pubsub.Group{Concurrent: 64}, func(_ context.Context, m pubsub.Message) error {
			if m.Key == "" {
				return pubsub.Postpone(nil, 24*time.Hour)
			}
			if d := time.Until(reopens); d > 0 {
				return pubsub.Postpone(nil, d)
			}
			return nil
		})
		settle()
		require.ErrorContains(t, p.Err(), "limit of 32 MiB")
		stopped := liveHeap() - before
		require.Less(t, stopped, int64(48<<20))

		for time.Sleep(time.Minute); p.Status().Waiting > 0; {
			time.Sleep(time.Second)
		}
		require.Len(t, p.numbers(), *backlog-p.Status().Retrying)
		drained := liveHeap() - before - int64(10**backlog) // the test has a list of all numbers
		require.Less(t, drained, int64(8<<20))
		t.Logf("%d records: %d MiB while the partition is stopped, %d MiB afterwards", *backlog, stopped>>20, drained>>20)
	})
}
