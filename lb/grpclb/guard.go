package grpclb

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/internal/callerror"
)

// GuardUnary returns an interceptor that makes a call only if the guard allows it. Use it with a
// breaker.Breaker for the service, so that calls fail at once while the whole service is down.
// The balancer deals with single servers that fail. While a server is left that has not failed since
// the last success, Config.Consecutive counts failures in a row as one. A window leaves them out only
// while all of them come from one server. So a breaker without a window may stay closed while most calls
// fail. One with a window opens at its FailureRate, and then also rejects calls that would have succeeded.
// If a call has failed on a server of the balancer, its retries on untried servers do not count
// towards Config.Consecutive: see lb.Tried.
//
// If the guard rejects a call, the error matches breaker.ErrRejected, and its code is Unavailable.
// The package documentation says which codes of other errors count as failures.
func GuardUnary(g breaker.Guard) grpc.UnaryClientInterceptor {
	var outage outageFilter
	return func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		return guarded(ctx, g, func(permit *sharedPermit) error {
			ctx, filter := outage.watch(ctx)
			var e exchange
			err := invoke(ctx, method, request, reply, conn, e.observe(options)...)
			permit.done(ctx, filter(e.errorToReport(request, err)))
			return err
		})
	}
}

// GuardStream is GuardUnary for streams. A breaker.Breaker counts a success when the caller
// receives the first message, so a stream that stays unread until its deadline is a failure.
// For other guards, a stream is a running call until it ends.
// Do not share a guard between long streams and unary calls: see Long streams in the package comment.
func GuardStream(g breaker.Guard) grpc.StreamClientInterceptor {
	var outage outageFilter
	return func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		permit, err := acquire(ctx, g)
		if err != nil {
			return nil, err
		}
		var e exchange
		ctx, filter := outage.watch(ctx)
		s := &watchedStream{desc: desc, onAnswer: func() {
			outage.recordSuccess()
			permit.answered()
		}}
		ended := grpc.OnFinish(func(err error) {
			if e.reachedServer() {
				permit.done(ctx, filter(s.errorToReport(err, len(e.trailer) > 0)))
			} else {
				permit.done(ctx, unsentErrorToReport(err))
			}
		})
		s.ClientStream, err = open(ctx, desc, conn, method, append(e.observe(options), ended)...)
		if err != nil {
			permit.done(ctx, unsentErrorToReport(err)) // does nothing if gRPC has called ended
			return nil, err
		}
		return s, nil
	}
}

// GuardUnaryServer returns an interceptor that handles a call only if the guard allows it. Use it
// with a breaker.Adaptive, which finds out how many calls a server can handle at the same time.
// Rejected calls get the code Unavailable, so that clients try another server. Health checks are
// always handled. A handler that mostly computes must begin with runtime.Gosched, as
// breaker.Middleware describes.
//
// A breaker.Breaker misses most calls that hang until their caller's deadline, because gRPC cancels
// them. It counts them if the handler has a shorter timeout of its own.
func GuardUnaryServer(g breaker.Guard) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (reply any, err error) {
		if isHealthCheck(info.FullMethod) {
			return handle(ctx, request)
		}
		err = guarded(ctx, g, func(permit *sharedPermit) error {
			reply, err = handle(ctx, request)
			permit.done(ctx, errorToReport(err))
			return err
		})
		return reply, err
	}
}

// GuardStreamServer is GuardUnaryServer for streams. A breaker.Breaker counts a success when the
// handler sends the first message. For other guards, a stream is a running call until it ends.
// So give long streams a breaker.Bulkhead of their own. They would use up the limit of an Adaptive.
func GuardStreamServer(g breaker.Guard) grpc.StreamServerInterceptor {
	return func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		if isHealthCheck(info.FullMethod) {
			return handle(server, stream)
		}
		return guarded(stream.Context(), g, func(permit *sharedPermit) error {
			s := &guardedServerStream{ServerStream: stream, permit: permit}
			err := handle(server, s)
			permit.done(stream.Context(), s.errorToReport(err))
			return err
		})
	}
}

type guardedServerStream struct {
	grpc.ServerStream
	permit     *sharedPermit
	receiveErr atomic.Pointer[error]
}

func (s *guardedServerStream) SendMsg(m any) error {
	err := s.ServerStream.SendMsg(m)
	if err == nil {
		s.permit.answered()
	}
	return err
}

func (s *guardedServerStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err != nil && err != io.EOF {
		s.receiveErr.Store(new(err))
	}
	return err
}

// errorToReport does not blame the handler for a message of the client that was late or invalid.
func (s *guardedServerStream) errorToReport(err error) error {
	if receiveErr := s.receiveErr.Load(); receiveErr != nil && errors.Is(err, *receiveErr) {
		return callerror.Reject(err)
	}
	return errorToReport(err)
}

// guarded runs call if the guard allows it. call has to report its outcome.
func guarded(ctx context.Context, g breaker.Guard, call func(*sharedPermit) error) error {
	permit, err := acquire(ctx, g)
	if err != nil {
		return err
	}
	defer permit.fail() // does nothing, unless call panics
	return call(permit)
}

// A sharedPermit is a permit for the goroutines of one stream.
type sharedPermit struct {
	mu     sync.Mutex
	permit breaker.Permit
}

func acquire(ctx context.Context, g breaker.Guard) (*sharedPermit, error) {
	permit, err := g.Acquire(ctx)
	return &sharedPermit{permit: permit}, withStatus(err, codes.Unavailable)
}

func (p *sharedPermit) answered() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.permit.Answered()
}

func (p *sharedPermit) done(ctx context.Context, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.permit.Done(ctx, err)
}

func (p *sharedPermit) fail() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.permit.Report(breaker.Failure)
}

// isHealthCheck reports whether a method belongs to the gRPC health service. Each client of a server
// keeps a stream to it open, which must neither be rejected nor count as a running call.
func isHealthCheck(method string) bool { return strings.HasPrefix(method, "/grpc.health.v1.Health/") }
