package logqueue

import (
	"bytes"
	"log"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
)

// captureDefault replaces slog.Default until the test ends.
func captureDefault(t *testing.T, level slog.Level) *bytes.Buffer {
	logger, writer, flags := slog.Default(), log.Writer(), log.Flags()
	t.Cleanup(func() {
		slog.SetDefault(logger)
		log.SetOutput(writer)
		log.SetFlags(flags)
	})
	lines := new(bytes.Buffer)
	slog.SetDefault(slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: level})))
	return lines
}

func TestOrDefaultKeepsALogger(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	require.Same(t, logger, OrDefault(logger))
}

func TestOrDefaultGivesOnlyWarningsToThePresentDefault(t *testing.T) {
	logger := OrDefault(nil).With("node", "a").WithGroup("peer")
	lines := captureDefault(t, slog.LevelDebug)
	logger.Info("connected")
	require.Empty(t, lines.String())
	logger.Warn("down", "name", "b")
	require.Contains(t, lines.String(), "level=WARN msg=down node=a peer.name=b")

	lines = captureDefault(t, slog.LevelError)
	logger.Warn("down")
	require.Empty(t, lines.String())
	logger.Error("failed")
	require.Contains(t, lines.String(), "level=ERROR msg=failed node=a")
}
