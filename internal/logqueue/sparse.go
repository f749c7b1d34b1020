package logqueue

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// A sparse logger passes on a burst of the records with one message, and then one in each interval.
const (
	sparseBurst    = 10
	sparseInterval = time.Minute
)

// OrSparseDefault is like OrDefault, for an owner whose warnings repeat with its load. The default logger
// leaves out frequent records, and counts them in the next one with the same message. It also leaves
// out the text of a Private error. The owner must have a fixed set of messages.
func OrSparseDefault(logger *slog.Logger) *slog.Logger {
	if logger != nil {
		return logger
	}
	return slog.New(sparse{OrDefault(nil).Handler(), &allowances{byMessage: map[string]allowance{}}})
}

// Private marks an error that may quote the data or the secrets of a user. Only a logger that the
// user has set gets it.
func Private(err error) slog.LogValuer { return private{err} }

type private struct{ error }

func (p private) LogValue() slog.Value { return slog.AnyValue(p.error) }
func (p private) Unwrap() error        { return p.error }

type sparse struct {
	slog.Handler
	allowances *allowances // shared with the derived handlers
}

func (s sparse) Handle(ctx context.Context, r slog.Record) error {
	omitted, ok := s.allowances.take(r.Message, r.Time)
	if !ok {
		return nil
	}
	public := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		if _, isPrivate := a.Value.Any().(private); isPrivate {
			a.Value = slog.StringValue("hidden, because it may quote private data: set a Logger to see it")
		}
		public.AddAttrs(a)
	}
	if omitted > 0 {
		public.AddAttrs(slog.Int("omitted", omitted))
	}
	return s.Handler.Handle(ctx, public)
}

func (s sparse) WithAttrs(attrs []slog.Attr) slog.Handler {
	return sparse{s.Handler.WithAttrs(attrs), s.allowances}
}

func (s sparse) WithGroup(name string) slog.Handler {
	return sparse{s.Handler.WithGroup(name), s.allowances}
}

// allowances has a token bucket for each message.
type allowances struct {
	mu        sync.Mutex
	byMessage map[string]allowance
}

type allowance struct {
	fullAt  time.Time
	omitted int // since the last record that has passed
}

// take reports whether a record may pass, and how many were left out before it.
func (all *allowances) take(message string, now time.Time) (omitted int, ok bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	a := all.byMessage[message]
	debt := max(a.fullAt.Sub(now), 0) + sparseInterval
	if debt > sparseBurst*sparseInterval {
		all.byMessage[message] = allowance{a.fullAt, a.omitted + 1}
		return 0, false
	}
	all.byMessage[message] = allowance{fullAt: now.Add(debt)}
	return a.omitted, true
}
