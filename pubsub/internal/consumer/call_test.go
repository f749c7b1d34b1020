package consumer

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The first copy of a request gets offset 1. The second copy arrives after the result, and a broker
// that has restarted meanwhile can give it the same message.
func TestCopiesOfARequestStartEachMessageOnce(t *testing.T) {
	for second, want := range map[uint64]int64{1: 1, 2: 2} {
		synctest.Test(t, func(t *testing.T) {
			var copies, handled atomic.Int64
			exchange := func(_ context.Context, q *Request) (Response[int], error) {
				time.Sleep(2 * nearRoundTrip)
				r := Response[int]{PendingSizes: slices.Repeat([]int{1}, len(q.Pending))}
				switch {
				case q.Number == 1:
					r.Bytes = PageBytes // opens the window to two pages
				case q.Number > 2:
				case copies.Add(1) == 1:
					r.Deliveries = []Delivery[int]{{Offset: 1}}
				default:
					time.Sleep(100 * time.Millisecond)
					r.Deliveries = []Delivery[int]{{Offset: second}}
				}
				return r, nil
			}
			handle := func(context.Context, int) error {
				handled.Add(1)
				return nil
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err := Run(ctx, Config[int]{
				Concurrent: 4, Lease: time.Minute, MaxRun: time.Minute, Logger: slog.New(slog.DiscardHandler),
				Handle: handle, Exchange: exchange, KnowsPending: true,
			})
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.EqualValues(t, 2, copies.Load())
			require.Equal(t, want, handled.Load())
		})
	}
}
