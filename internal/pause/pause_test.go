package pause_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/pause"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestLengthDoublesUpToTheLongest(t *testing.T) {
	for earlier, want := range map[int]time.Duration{0: 3, 1: 6, 2: 12, 3: 20, math.MaxInt: 20} {
		t.Run(fmt.Sprint(earlier), func(t *testing.T) { require.Equal(t, want, pause.Length(3, 20, earlier)) })
	}
}

func TestIsOver(t *testing.T) {
	long := pause.Begin(100, 50, 10, 1000, 3)
	for name, tt := range map[string]struct {
		pause      pause.Pause
		now, calls int64
		want       bool
	}{
		"many calls, too early":   {long, 109, 5000, false},
		"one call too few":        {long, 149, 1059, false},
		"enough time and calls":   {long, 110, 1060, true},
		"whole length, no call":   {long, 150, 1000, true},
		"shorter than a shortest": {pause.Begin(100, 5, 10, 0, 1), 105, 0, true},
		"zero":                    {pause.Pause{}, 1, 0, true},
		"endless":                 {pause.Endless(), math.MaxInt64 - 1, math.MaxInt64, false},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, tt.want, tt.pause.IsOver(tt.now, tt.calls)) })
	}
}
