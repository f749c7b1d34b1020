package pubsub

import (
	"log/slog"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelError) // the tests cause thousands of warnings
	goleak.VerifyTestMain(m)
}
