package logqueue_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/logqueue"
	"github.com/parley-go/parley/internal/logtest"
)

func TestSparseDefaultCountsWhatItLeavesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := logtest.CaptureDefault(t)
		logger := logqueue.OrSparseDefault(nil)
		for i := range 1_000_000 {
			logger.Warn("frequent", "number", i)
		}
		logger.With("topic", "t").Warn("frequent")
		logger.Info("calm")
		require.Len(t, log.Lines(), 10)

		logger.Warn("rare")
		time.Sleep(time.Minute)
		logger.Warn("frequent")
		logger.Warn("frequent")
		require.Equal(t, []string{"level=WARN msg=rare", "level=WARN msg=frequent omitted=999991"}, log.Lines()[10:])

		time.Sleep(24 * time.Hour)
		for range 100 {
			logger.Warn("frequent")
		}
		require.Len(t, log.Lines(), 22, "a calm day earns one burst")
	})
}

func TestOnlyTheLoggerOfTheUserGetsAPrivateError(t *testing.T) {
	log := logtest.CaptureDefault(t)
	var own strings.Builder
	for _, logger := range []*slog.Logger{nil, slog.New(slog.NewJSONHandler(&own, nil))} {
		logqueue.OrSparseDefault(logger).Warn("failed", "error", logqueue.Private(errors.New("hunter2")))
	}
	require.Len(t, log.Lines(), 1)
	require.NotContains(t, log.Lines()[0], "hunter2")
	require.Contains(t, own.String(), `"error":"hunter2"`)
}
