package kafka

import (
	"context"
	"log/slog"

	"github.com/parley-go/parley/pubsub"
)

// An offsetSplitter logs the offset of a message as Kafka's tools show it, with its partition.
// Package consumer logs that offset as a uint64, and this package logs Kafka's offsets as an int64.
type offsetSplitter struct{ slog.Handler }

// Handle implements slog.Handler.
func (h offsetSplitter) Handle(ctx context.Context, r slog.Record) error {
	split := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		if a.Key != "offset" || a.Value.Kind() != slog.KindUint64 {
			split.AddAttrs(a)
			continue
		}
		partition, offset := Split(pubsub.Offset(a.Value.Uint64()))
		split.Add("partition", partition, "offset", offset)
	}
	return h.Handler.Handle(ctx, split)
}

// WithAttrs implements slog.Handler.
func (h offsetSplitter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return offsetSplitter{h.Handler.WithAttrs(attrs)}
}
