package servertest

import (
	"context"
	"errors"
	"log/slog"

	"github.com/parley-go/parley/raft/lease"
)

// A panicReporter is the log of a simulated server. It ends the run if a job has panicked, because
// package lease only logs that. It drops all other records.
type panicReporter struct{ journal *journal }

func (panicReporter) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelError
}
func (p panicReporter) WithAttrs([]slog.Attr) slog.Handler { return p }
func (p panicReporter) WithGroup(string) slog.Handler      { return p }

func (p panicReporter) Handle(_ context.Context, r slog.Record) error {
	var attrs []slog.Attr
	panicked := false
	for a := range r.Attrs {
		err, _ := a.Value.Any().(error)
		attrs, panicked = append(attrs, a), panicked || errors.Is(err, lease.ErrPanic)
	}
	if panicked {
		p.journal.failf(ruleJobPanic, "%v", attrs)
	}
	return nil
}
