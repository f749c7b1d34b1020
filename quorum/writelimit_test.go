package quorum

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A stalledDisk holds all writes until resume is closed.
type stalledDisk struct {
	*Memory
	resume chan struct{}
	puts   atomic.Int64
}

func (d *stalledDisk) Put(key string, r Record) error {
	d.puts.Add(1)
	<-d.resume
	return d.Memory.Put(key, r)
}

func newStalledRecords() (*records, *stalledDisk) {
	disk := &stalledDisk{Memory: NewMemory(), resume: make(chan struct{})}
	r := newRecords(disk, slog.New(slog.DiscardHandler))
	r.onStored = func(string, Record, bool) {}
	return r, disk
}

func storeWithin(d time.Duration, r *records, key string, value []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	_, _, err := r.update(ctx, key, func(old Record) (Record, error) {
		return Record{Version: Version{Time: old.Version.Time + 1}, Value: value}, nil
	})
	return err
}

func TestWritesBeyondTheLimitWaitWithinTheirContext(t *testing.T) {
	for size, limit := range map[int]int{100: 2048, 2 << 20: 32} {
		synctest.Test(t, func(t *testing.T) {
			r, disk := newStalledRecords()
			value := make([]byte, size)
			results := make(chan error)
			for i := range limit {
				go func() { results <- storeWithin(time.Second, r, fmt.Sprint(i), value) }()
			}
			synctest.Wait()
			go func() { results <- storeWithin(time.Hour, r, "waits", value) }()
			err := storeWithin(time.Minute, r, "skipped", value)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err, "limit of 2048 writes or 64 MiB")
			require.EqualValues(t, limit, disk.puts.Load())

			close(disk.resume)
			for range limit + 1 {
				require.NoError(t, <-results)
			}
			require.Zero(t, r.entry("skipped"), "repair must find that the key is missing")
			require.NoError(t, storeWithin(0, r, "late", value), "below the limit, a late copy is stored")
		})
	}
}

func TestWritesOfOneKeyLeaveRoomForOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, disk := newStalledRecords()
		defer close(disk.resume)
		for range maxStorageWrites {
			go func() { _ = storeWithin(time.Second, r, "hot", nil) }()
		}
		synctest.Wait()
		go func() { _ = storeWithin(time.Second, r, "other", nil) }()
		synctest.Wait()
		require.EqualValues(t, 2, disk.puts.Load())
		time.Sleep(time.Minute)
	})
}
