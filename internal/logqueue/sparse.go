package logqueue

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// OrSparseDefault is like OrDefault, for an owner whose warnings repeat with its load. The default logger
// treats the records with one message as a Series, and adds their count from the second one on. It
// leaves out the text of a Private error, and waits for slog.Default for at most a second. The owner
// must have a fixed set of messages.
func OrSparseDefault(logger *slog.Logger) *slog.Logger {
	if logger != nil {
		return logger
	}
	return slog.New(sparse{OrDefault(nil).Handler(), new(messages)})
}

// Private marks the error of a handler of a pubsub.Group, which may quote the data or the secrets of a
// user. Only a logger that the user has set gets it.
func Private(err error) slog.LogValuer { return private{err} }

type private struct{ error }

func (p private) LogValue() slog.Value { return slog.AnyValue(p.error) }
func (p private) Unwrap() error        { return p.error }

type sparse struct {
	slog.Handler
	messages *messages // shared with the derived handlers
}

func (s sparse) Handle(ctx context.Context, r slog.Record) error {
	count, getsLine := s.messages.seriesOf(r.Message).Next()
	if !getsLine {
		return nil
	}
	public := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		if _, isPrivate := a.Value.Any().(private); isPrivate {
			a.Value = slog.StringValue("hidden, because it may quote private data: set Group.Logger to see it")
		}
		public.AddAttrs(a)
	}
	if count > 1 {
		public.AddAttrs(slog.Uint64("count", count))
	}
	// slog.Default may wait for this very caller, if it writes to a queue whose Append warns. The Series
	// bounds the goroutines that it can hold.
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Handler.Handle(ctx, public) // slog.Logger ignores the error, too
	}()
	select {
	case <-done:
	case <-time.After(briefWait):
	}
	return nil
}

func (s sparse) WithAttrs(attrs []slog.Attr) slog.Handler {
	return sparse{s.Handler.WithAttrs(attrs), s.messages}
}

func (s sparse) WithGroup(name string) slog.Handler {
	return sparse{s.Handler.WithGroup(name), s.messages}
}

type messages struct {
	mu     sync.Mutex
	series map[string]*Series // guarded by mu
}

func (m *messages) seriesOf(message string) *Series {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.series == nil {
		m.series = map[string]*Series{}
	}
	if m.series[message] == nil {
		m.series[message] = new(Series)
	}
	return m.series[message]
}
