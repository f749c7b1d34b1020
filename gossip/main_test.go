package gossip

import (
	"log/slog"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelError) // the tests cause thousands of warnings
	debug.SetGCPercent(400)                 // the heap is small, so the default would collect all the time
	goleak.VerifyTestMain(m)
}
