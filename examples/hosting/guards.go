package main

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/raft/table"
)

// newGuards limits the writes and the open streams of one node. docs/overload.md explains the settings.
func newGuards() (*breaker.Adaptive, *breaker.Bulkhead, error) {
	writes, writesErr := breaker.NewAdaptive(breaker.AdaptiveConfig{
		Algorithm: breaker.Gradient{MaxLatency: 500 * time.Millisecond},
		Min:       20,
		WaitFor:   3 * time.Second, // longer than an election, and shorter than requestTimeout
		Waiting:   10_000,
	})
	streams, streamsErr := breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: 1000, DisableWaiting: true})
	return writes, streams, errors.Join(writesErr, streamsErr)
}

// write runs the transaction of a request. In an overload, the tenant with the fewest running writes goes next.
func (s *service) write(r request, f func(*table.Tx) error) error {
	return breaker.Run(r.Context(), s.writes.For(r.tenant), func(ctx context.Context) error { return s.db.Atomically(ctx, f) })
}

// limitBodyTime keeps a client from holding a connection with a body that it never finishes.
func limitBodyTime(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(requestTimeout)) // fails if the client is gone
		}
		h.ServeHTTP(w, r)
	})
}
