//go:build unix

package pubsub

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// The huge file is sparse, so it takes no space.
func TestHugeSegmentIsRefusedUnread(t *testing.T) {
	for name, keptBytes := range map[string]int64{"with its header": 4 << 10, "without a header": 0} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			log, err := OpenLog(dir, LogConfig{})
			require.NoError(t, err)
			for _, topic := range []string{"huge", "other"} {
				_, err = log.Append(t.Context(), topic, "", []byte("value"))
				require.NoError(t, err)
			}
			require.NoError(t, log.Close())
			files, err := filepath.Glob(filepath.Join(dir, "*huge*", "*.wal"))
			require.NoError(t, err)
			require.Len(t, files, 1)
			require.NoError(t, os.Truncate(files[0], keptBytes))
			require.NoError(t, os.Truncate(files[0], 4<<30))

			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, verifyErr := VerifyLog(t.Context(), dir)
			_, repairErr := RepairLog(t.Context(), dir)
			for _, err := range []error{verifyErr, repairErr} {
				require.ErrorIs(t, err, ErrCorrupt)
				require.ErrorContains(t, err, files[0])
				require.ErrorContains(t, err, "has 4294967296 bytes, but a segment has less than 2 GiB")
			}
			log, err = OpenLog(dir, LogConfig{})
			require.NoError(t, err)
			defer log.Close()
			_, err = log.Append(t.Context(), "huge", "", nil)
			require.ErrorIs(t, err, ErrCorrupt)
			_, err = log.Append(t.Context(), "other", "", nil)
			require.NoError(t, err)
			runtime.ReadMemStats(&after)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(64<<20))

			info, err := os.Stat(files[0])
			require.NoError(t, err)
			require.EqualValues(t, int64(4<<30), info.Size(), "the repair must not replace a file that it has not read")
		})
	}
}
