// Package logtest lets tests read what slog.Default gets.
package logtest

import (
	"log"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A Log has the lines of a logger, without their times. It is safe for concurrent use.
type Log struct {
	mu    sync.Mutex
	lines []string
}

// CaptureDefault replaces slog.Default until the test ends. The test must not be parallel.
func CaptureDefault(t testing.TB) *Log {
	logger, output, flags := slog.Default(), log.Writer(), log.Flags()
	t.Cleanup(func() {
		slog.SetDefault(logger)
		log.SetOutput(output) // SetDefault has redirected package log, too
		log.SetFlags(flags)
	})
	l := new(Log)
	slog.SetDefault(slog.New(slog.NewTextHandler(l, nil)))
	return l
}

// Write adds a line of a slog.TextHandler.
func (l *Log) Write(line []byte) (int, error) {
	_, afterTime, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, afterTime)
	return len(line), nil
}

// Lines returns the lines so far.
func (l *Log) Lines() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines)
}
