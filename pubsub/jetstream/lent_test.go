package jetstream_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/lendtest"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// These are rows of the table in verify/keys.
func TestNoStringIsKept(t *testing.T) {
	accept := func(context.Context, pubsub.Message) error { return nil }
	within := func(t *testing.T, d time.Duration) context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), d)
		t.Cleanup(cancel)
		return ctx
	}
	for name, program := range map[string]func(*testing.T, *lendtest.Lender, *jetstream.Broker){
		"Append": func(t *testing.T, l *lendtest.Lender, b *jetstream.Broker) {
			header := pubsub.Header{Name: l.Text("h1"), Value: l.Text("v1")}
			must(b.Append(t.Context(), l.Text("orders1"), l.Text("user1"), l.Bytes("tea1"), pubsub.ID(l.Text("id1")), header))
		},
		"Append,timeout": func(t *testing.T, l *lendtest.Lender, b *jetstream.Broker) {
			must(b.Append(t.Context(), "orders1", "", nil))
			_, err := b.Append(within(t, time.Microsecond), l.Text("orders1"), l.Text("user1"), l.Bytes("tea1"))
			require.ErrorIs(t, err, context.DeadlineExceeded)
		},
		"Consume,a later consumer outlasts the first": func(t *testing.T, l *lendtest.Lender, b *jetstream.Broker) {
			later := within(t, 3*time.Second)
			time.AfterFunc(time.Second, func() { _ = b.Consume(later, "orders1", pubsub.Group{Name: "mail1"}, accept) })
			err := b.Consume(within(t, 2*time.Second), l.Text("orders1"), pubsub.Group{Name: l.Text("mail1")}, accept)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, lendtest.Compare(func(l *lendtest.Lender) {
				inVirtualTime(t, func(t *testing.T, s *server.Server) {
					broker := connectAt(t, s, time.Millisecond)
					defer l.Restore()
					program(t, l, broker)
					synctest.Wait()
					l.Reuse()
					time.Sleep(5 * time.Second)
					for m, err := range broker.Read(t.Context(), "orders1", pubsub.Oldest) {
						l.Note(m.Key, string(m.Value), m.Headers, err)
					}
				})
			}))
		})
	}
}
