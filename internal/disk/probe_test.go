package disk_test

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
)

type measuredBy func() (free, total uint64, err error)

func (m measuredBy) DiskSpace() (free, total uint64, err error) { return m() }

func TestOnlyAnUnsupportedMeasurementIsNoFailure(t *testing.T) {
	require.NoError(t, disk.Failure(0, 0, errors.ErrUnsupported))
	require.NoError(t, disk.Failure(1<<20, 1<<30, nil))
	require.ErrorIs(t, disk.Failure(1, 1<<30, nil), syscall.ENOSPC)
	require.ErrorIs(t, disk.Failure(0, 0, fs.ErrPermission), fs.ErrPermission)
}

func TestProbeDoesNotWaitForADiskThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var probe disk.Probe
		results := make(chan error)
		storage := measuredBy(func() (free, total uint64, err error) { return 0, 0, <-results })
		require.NoError(t, probe.Failure(storage), "a slow disk is no problem")
		start := time.Now()
		require.NoError(t, probe.Failure(storage))
		require.Zero(t, time.Since(start), "only the first callers wait")
		time.Sleep(disk.MaxStall)
		require.ErrorContains(t, probe.Failure(storage), "no progress for 1m0s")

		results <- fs.ErrPermission
		synctest.Wait()
		require.ErrorIs(t, probe.Failure(storage), fs.ErrPermission, "the result before")
		close(results)
		synctest.Wait()
		require.NoError(t, probe.Failure(storage))
	})
}

func TestCloseDoesNotWaitLongForADiskThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var probe disk.Probe
		results := make(chan error)
		defer close(results)
		require.NoError(t, probe.Failure(measuredBy(func() (free, total uint64, err error) { return 0, 0, <-results })))
		start := time.Now()
		probe.Close()
		require.Equal(t, time.Second, time.Since(start))
	})
}

func TestProbeWaitsOnceForASlowDiskAndEndsWithClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var probe disk.Probe
		measurements := 0
		storage := measuredBy(func() (free, total uint64, err error) {
			time.Sleep(150 * time.Millisecond)
			measurements++
			return 0, 0, nil
		})
		require.NoError(t, probe.Failure(storage))
		time.Sleep(time.Second)
		start := time.Now()
		require.NoError(t, probe.Failure(storage))
		require.Zero(t, time.Since(start))

		probe.Close()
		require.Equal(t, 2, measurements)
		require.NoError(t, probe.Failure(storage))
		time.Sleep(time.Second)
		require.Equal(t, 2, measurements)
	})
}
