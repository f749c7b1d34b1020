package logqueue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestASeriesThinsOutItsLinesUntilItPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Series
		for range 2 {
			var logged []uint64
			for range 100 {
				if count, getsLine := s.Next(); getsLine {
					logged = append(logged, count)
				}
				time.Sleep(time.Minute)
			}
			require.Equal(t, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 16, 32, 64}, logged)
			time.Sleep(time.Hour)
		}
	})
}
