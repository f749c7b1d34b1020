package table

import (
	"context"
	"net/http"
	"runtime"
	"sync"
	"weak"
)

// untilShutdown returns a context that ends with that of a request, and when its http.Server shuts down.
func untilShutdown(r *http.Request) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(r.Context())
	server, ok := ctx.Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return ctx, cancel
	}
	stop := context.AfterFunc(shutdowns.of(server), cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Nothing removes a function that RegisterOnShutdown has added. So all streams of all DBs share one for each server.
var shutdowns = shutdownSet{byServer: map[weak.Pointer[http.Server]]context.Context{}}

// A shutdownSet has a context for each http.Server, until the garbage collector frees that server.
type shutdownSet struct {
	mu       sync.Mutex
	byServer map[weak.Pointer[http.Server]]context.Context
}

// of returns a context that the Shutdown of a server ends.
func (s *shutdownSet) of(server *http.Server) context.Context {
	key := weak.Make(server)
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx, found := s.byServer[key]; found {
		return ctx
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.byServer[key] = ctx
	server.RegisterOnShutdown(cancel)
	runtime.AddCleanup(server, s.remove, key)
	return ctx
}

func (s *shutdownSet) remove(key weak.Pointer[http.Server]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byServer, key)
}
