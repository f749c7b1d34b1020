package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/parley-go/parley/internal/disk"
)

// foldersThatSync have benchmarks that wait for the disk.
var foldersThatSync = []string{"indexes", "kv", "network", "pubsub", "quorum", "raft", "table"}

// syncTimes has the time of a bare sync at several moments, in nanoseconds.
type syncTimes []float64

// sample adds the median of some syncs, each of which follows a write of 1 KiB.
func (s *syncTimes) sample() (err error) {
	const syncs, size = 200, 1 << 10
	dir, err := os.MkdirTemp("", "bench-sync")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	file, err := disk.OS{}.Create(filepath.Join(dir, "file"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := file.Allocate(syncs * size); err != nil {
		return err
	}
	record := slices.Repeat([]byte{1}, size)
	var times []float64
	for i := range int64(syncs) {
		began := time.Now()
		if _, err := file.WriteAt(record, i*size); err != nil {
			return err
		}
		if err := file.Sync(); err != nil {
			return err
		}
		times = append(times, float64(time.Since(began)))
	}
	*s = append(*s, median(times))
	return nil
}

// sentence describes the times for the page.
func (s syncTimes) sentence() string {
	const format = "A bare write and sync of 1 KiB took %s (%s to %s in %d samples around the runs)."
	return fmt.Sprintf(format, duration(median(s)), duration(slices.Min(s)), duration(slices.Max(s)), len(s))
}
