package lease

import (
	"log/slog"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400)                        // the heap is small, so the default would collect all the time
	slog.SetDefault(slog.New(slog.DiscardHandler)) // most tests cause warnings
	goleak.VerifyTestMain(m)
}
