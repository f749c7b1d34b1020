package grpclb

import (
	"context"
	"sync"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/stats"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/lb"
)

// An attempt is one attempt of a call. It joins what the picker and the stats handler know about it.
type attempt struct {
	mu        sync.Mutex
	pick      lb.Pick
	stream    *watchedStream // nil for a unary call
	encoded   bool           // a message has been encoded and sent
	hasStatus bool           // the server has sent a status
}

type attemptKey struct{}

func attemptFrom(ctx context.Context) *attempt {
	if a, ok := ctx.Value(attemptKey{}).(*attempt); ok {
		return a
	}
	return new(attempt) // the connection has no statsHandler
}

// start begins the attempt, and returns the result with a Done that ends it.
func (a *attempt) start(pick lb.Pick, result balancer.PickResult) balancer.PickResult {
	a.mu.Lock()
	a.pick = pick
	a.mu.Unlock()
	done := result.Done
	result.Done = func(info balancer.DoneInfo) {
		if done != nil {
			done(info)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.pick.Done(a.errorToReport(info))
	}
	return result
}

// errorToReport returns what the end of the attempt says about the server. The caller holds mu.
func (a *attempt) errorToReport(info balancer.DoneInfo) error {
	switch {
	case !info.BytesSent && info.Err == nil:
		return errNotReady // the connection was lost before the call was sent
	case !info.BytesSent:
		return unsentErrorToReport(info.Err)
	case a.stream != nil:
		return a.stream.errorToReport(info.Err, a.hasStatus)
	case !a.encoded && !info.BytesReceived && isCodecError(info.Err):
		return callerror.Reject(info.Err)
	}
	return errorToReport(info.Err)
}

// A statsHandler tells the balancer how far an attempt has come. Without it, a stream would
// seem to take as long as it is open.
type statsHandler struct{}

func (statsHandler) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	return context.WithValue(ctx, attemptKey{}, new(attempt))
}

func (statsHandler) HandleRPC(ctx context.Context, event stats.RPCStats) {
	a := attemptFrom(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	switch event := event.(type) {
	case *stats.Begin:
		if event.IsClientStream || event.IsServerStream {
			a.stream, _ = ctx.Value(streamKey{}).(*watchedStream)
		}
	case *stats.OutPayload:
		a.encoded = true
	case *stats.InHeader:
		a.pick.Answered()
	case *stats.InTrailer:
		a.hasStatus = true
	}
}

func (statsHandler) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (statsHandler) HandleConn(context.Context, stats.ConnStats)                       {}
