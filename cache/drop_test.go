package cache_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	calls "github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A blockedLink lets each call time out, and counts the requests that would stay in its queue.
type blockedLink struct {
	transport.Transport
	kept atomic.Int32
}

func (l *blockedLink) Call(ctx context.Context, _, _ string, _ []byte) ([]byte, error) {
	<-ctx.Done()
	if calls.MustDeliver(ctx) {
		l.kept.Add(1)
	}
	return nil, ctx.Err()
}

func TestInvalidationStaysQueuedAfterItsTimeout(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		link := &blockedLink{Transport: w.Join("a")}
		config := cache.Config{Transport: link, Members: []string{"a", "b"}}
		config.Load = func(context.Context, string) ([]byte, error) { return nil, nil }
		a := must(cache.Start(config))
		defer a.Close()
		require.Error(t, a.Invalidate(t.Context(), "key"))
		require.Positive(t, link.kept.Load())
	})
}
