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
	"github.com/parley-go/parley/internal/testkit/logtest"
)

func TestSparseDefaultCountsEachMessageByItself(t *testing.T) {
	log := logtest.CaptureDefault(t)
	logger := logqueue.OrSparseDefault(nil)
	for range 1023 {
		logger.Warn("frequent")
	}
	logger.Info("calm")
	require.Len(t, log.Lines(), 8+6)

	logger.Warn("rare")
	logger.With("topic", "t").Warn("frequent")
	require.Equal(t, []string{"level=WARN msg=rare", "level=WARN msg=frequent topic=t count=1024"}, log.Lines()[14:])
}

func TestOnlyTheLoggerOfTheUserGetsAPrivateError(t *testing.T) {
	log := logtest.CaptureDefault(t)
	var own strings.Builder
	for _, logger := range []*slog.Logger{nil, slog.New(slog.NewJSONHandler(&own, nil))} {
		logqueue.OrSparseDefault(logger).Warn("failed", "error", logqueue.Private(errors.New("hunter2")))
	}
	require.Len(t, log.Lines(), 1)
	require.NotContains(t, log.Lines()[0], "hunter2")
	require.Contains(t, log.Lines()[0], "Group.Logger")
	require.Contains(t, own.String(), `"error":"hunter2"`)
}

type blockedWriter chan struct{}

func (w blockedWriter) Write(p []byte) (int, error) {
	<-w
	return len(p), nil
}

func TestSparseDefaultWaitsASecondForALoggerThatBlocks(t *testing.T) {
	logtest.CaptureDefault(t)
	synctest.Test(t, func(t *testing.T) {
		blocked, start := make(blockedWriter), time.Now()
		defer close(blocked)
		slog.SetDefault(slog.New(slog.NewTextHandler(blocked, nil)))
		logqueue.OrSparseDefault(nil).Warn("failed")
		require.Equal(t, time.Second, time.Since(start))
	})
}
