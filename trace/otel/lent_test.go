package tracing_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"

	"github.com/parley-go/parley/internal/testkit/lendtest"
	"github.com/parley-go/parley/pubsub"
)

// This is a row of the table in verify/keys. An exporter reads the spans after the calls have returned.
func TestSpansKeepNoTopicOrGroup(t *testing.T) {
	require.NoError(t, lendtest.Compare(func(l *lendtest.Lender) {
		exporter, dir := record(t), t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			broker, closeBroker := openBroker(t, dir)
			defer closeBroker()
			defer l.Restore()
			ctx, _ := otel.Tracer("").Start(t.Context(), "request")
			_, err := broker.Append(ctx, l.Text("orders1"), l.Text("user1"), nil)
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err = broker.Consume(ctx, l.Text("orders1"), pubsub.Group{Name: l.Text("mail1")}, func(context.Context, pubsub.Message) error { return nil })
			require.ErrorIs(t, err, context.DeadlineExceeded)
			synctest.Wait()
			l.Reuse()
			require.Len(t, exporter.GetSpans(), 2)
			for _, span := range exporter.GetSpans() {
				l.Note(span.Name, attributes(span.Attributes))
			}
		})
	}))
}
