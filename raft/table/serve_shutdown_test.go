package table

import (
	"context"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
)

func requestTo(server *http.Server) *http.Request {
	ctx := context.WithValue(context.Background(), http.ServerContextKey, server)
	return httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
}

var serverOutsideOfTheHeap http.Server

func TestStreamsOfAServerShareOneShutdownFunction(t *testing.T) {
	for name, server := range map[string]*http.Server{"allocated": {}, "global": &serverOutsideOfTheHeap} {
		t.Run(name, func(t *testing.T) {
			first := shutdowns.of(server)
			runtime.GC()
			require.Same(t, first, shutdowns.of(server))
			require.NotSame(t, first, shutdowns.of(&http.Server{}))
		})
	}
}

func TestStreamEndsIfItBeginsDuringAShutdown(t *testing.T) {
	server := &http.Server{}
	_, endEarlier := untilShutdown(requestTo(server))
	endEarlier()
	require.NoError(t, server.Shutdown(t.Context()))
	ctx, cancel := untilShutdown(requestTo(server))
	defer cancel()
	require.Eventually(t, func() bool { return ctx.Err() != nil }, time.Minute, time.Millisecond)
}

// A server that ends with Close, as that of httptest does, calls no function of RegisterOnShutdown.
func TestStreamsKeepNothingOfAServerThatIsGone(t *testing.T) {
	server := &http.Server{}
	key := weak.Make(server)
	_, cancel := untilShutdown(requestTo(server))
	cancel()
	require.NoError(t, server.Close())
	require.Eventually(t, func() bool {
		runtime.GC()
		shutdowns.mu.Lock()
		defer shutdowns.mu.Unlock()
		return key.Value() == nil && shutdowns.byServer[key] == nil
	}, time.Minute, time.Millisecond)
}
