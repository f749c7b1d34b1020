package pubsub

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var backupMiB = flag.Int("pubsub.backupmib", 10, "the size of the Log in BenchmarkBackup, in `MiB`")

// BenchmarkBackup compares a backup with cp, both to a file on the same disk and from the page cache. The
// times include no sync of the copy. Meanwhile, four callers append, a group consumes, and MaxBytes makes
// retention delete the oldest files. Run it with -benchtime 3x.
func BenchmarkBackup(b *testing.B) {
	if _, err := exec.LookPath("cp"); err != nil {
		b.Skip(err)
	}
	dir, size := b.TempDir(), int64(*backupMiB)<<20
	still, live, target := filepath.Join(dir, "still"), filepath.Join(dir, "live"), filepath.Join(dir, "copy")
	cp := func(to string) { require.NoError(b, exec.Command("cp", "-R", still, to).Run()) }
	config := LogConfig{MaxBytes: size, DropUnsettled: true}
	fillLog(b, still, config) // cp fails if retention deletes a file, so it copies a closed twin
	cp(live)
	l, err := OpenLog(live, config)
	require.NoError(b, err)
	defer l.Close()
	load := startBackupLoad(b, l)
	defer load.stop()
	backup := func() {
		f, err := os.Create(target)
		require.NoError(b, err)
		require.NoError(b, l.Backup(b.Context(), f))
		require.NoError(b, f.Close())
	}

	var idle, copied, backedUp loadCost
	for b.Loop() {
		load.measure(&idle, func() { time.Sleep(time.Second) })
		load.measure(&copied, func() { cp(target) })
		require.NoError(b, os.RemoveAll(target))
		load.measure(&backedUp, backup)
		require.NoError(b, os.RemoveAll(target))
	}
	for name, cost := range map[string]loadCost{"idle": idle, "cp": copied, "backup": backedUp} {
		b.ReportMetric(cost.longestAppend.Seconds()*1000, name+"-longest-append-ms")
		b.ReportMetric(float64(cost.heapGrowth)/(1<<20), name+"-heap-growth-MiB")
		if name != "idle" {
			b.ReportMetric(float64(*backupMiB*b.N)/cost.total.Seconds(), name+"-MiB/s")
		}
	}
	b.ReportMetric(copied.total.Seconds()/backedUp.total.Seconds(), "speed/cp")

	load.stop()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	backup()
	runtime.ReadMemStats(&after)
	b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/(1<<20), "MiB-allocated-without-load")
}

// fillLog appends messages of 1 KiB up to MaxBytes.
func fillLog(b *testing.B, dir string, config LogConfig) {
	l, err := OpenLog(dir, config)
	require.NoError(b, err)
	records := slices.Repeat([]Record{{Value: make([]byte, 1<<10)}}, 500)
	for size := int64(0); size < config.MaxBytes; size += int64(len(records)) << 10 {
		_, err := l.AppendBatch(b.Context(), "t", records)
		require.NoError(b, err)
	}
	require.NoError(b, l.Close())
}

// A loadCost has the time of all rounds, and the worst values of any.
type loadCost struct {
	total, longestAppend time.Duration
	heapGrowth           int64 // of the live heap of the process
}

type backupLoad struct {
	stop func()

	mu     sync.Mutex
	cost   *loadCost // nil between the measurements
	heapAt int64
}

func liveHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

func startBackupLoad(b *testing.B, l *Log) *backupLoad {
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	load := &backupLoad{stop: func() { cancel(); running.Wait() }}
	running.Go(func() { _ = l.Consume(ctx, "t", Group{Name: "g", Concurrent: 16}, succeed) })
	for range 4 {
		running.Go(func() {
			for value := make([]byte, 1<<10); ctx.Err() == nil; {
				start, cost := time.Now(), load.current()
				_, err := l.Append(b.Context(), "t", "", value)
				assert.NoError(b, err)
				load.note(cost, time.Since(start))
			}
		})
	}
	return load
}

func (load *backupLoad) current() *loadCost {
	load.mu.Lock()
	defer load.mu.Unlock()
	return load.cost
}

// note counts an append for the measurement in which it has begun.
func (load *backupLoad) note(cost *loadCost, took time.Duration) {
	load.mu.Lock()
	defer load.mu.Unlock()
	if cost != nil {
		cost.longestAppend, cost.heapGrowth = max(cost.longestAppend, took), max(cost.heapGrowth, liveHeap()-load.heapAt)
	}
}

func (load *backupLoad) measure(cost *loadCost, work func()) {
	runtime.GC()
	load.mu.Lock()
	load.cost, load.heapAt = cost, liveHeap()
	load.mu.Unlock()
	start := time.Now()
	work()
	load.mu.Lock()
	defer load.mu.Unlock()
	load.cost, cost.total = nil, cost.total+time.Since(start)
}
