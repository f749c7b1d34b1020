package workload

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/verify/power/internal/blocklog"
)

// run opens a workload, does some steps and closes it. It returns the last value of each counter.
func run(t *testing.T, w Workload, dir string, steps int) blocklog.Counters {
	t.Helper()
	counters := blocklog.Counters{}
	store, err := w.Open(dir, func(counter string, value int) { counters[counter] = value })
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close()) }()
	for range steps {
		require.NoError(t, store.Step())
	}
	return counters
}

func TestLogMissesItsOldestFileAlthoughItWasConsumed(t *testing.T) {
	for _, w := range []Workload{Log, DefaultLog, DelayedLog} {
		t.Run(w.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				run(t, w, dir, 32)
				require.Equal(t, 32, run(t, w, dir, 0)["messages"])

				files, err := filepath.Glob(filepath.Join(dir, messagesDir, "*.wal"))
				require.NoError(t, err)
				require.NoError(t, os.Remove(files[0]))
				_, err = w.Open(dir, func(string, int) {})
				require.ErrorIs(t, err, ErrWrong)
				require.ErrorContains(t, err, "is missing, although")
			})
		})
	}
}

func TestDelayedLogIsAcknowledgedOnlyAtTheEndOfARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := blocklog.Counters{"messages": 65, "settled": 90, blocklog.Unsynced("settled"): 95}
		require.Equal(t, want, run(t, DelayedLog, t.TempDir(), 65))
	})
}

func TestTenantLogContinuesAfterEachStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for step := 1; step <= 7; step++ {
			counters := run(t, TenantLog, dir, 1)
			require.Equal(t, step*tenantBatch, counters["messages"])
			require.GreaterOrEqual(t, counters["settled"], step*tenantBatch-tenantBacklog)
			require.Equal(t, counters, run(t, TenantLog, dir, 0))

			log, err := pubsub.OpenLog(dir, pubsub.LogConfig{})
			require.NoError(t, err)
			status, err := log.Status(t.Context(), fmt.Sprint(topic, "-", (step-1)*tenantBatch/tenantRound), group)
			require.NoError(t, errors.Join(err, log.Close()))
			beginsRound := step*tenantBatch%tenantRound == tenantBatch
			require.Equal(t, !beginsRound, status.HotTenantWaiting > 0, "step %d leaves %+v", step, status)
		}
	})
}

func TestTenantLogFindsASkippedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		run(t, TenantLog, dir, 2)
		log, err := pubsub.OpenLog(dir, pubsub.LogConfig{})
		require.NoError(t, err)
		require.NoError(t, errors.Join(log.MoveGroup(t.Context(), topic+"-0", group, pubsub.Offset(2*tenantBatch+1)), log.Close()))
		_, err = TenantLog.Open(dir, func(string, int) {})
		require.ErrorIs(t, err, ErrWrong)
		require.ErrorContains(t, err, "were not handled")
	})
}
