package overload

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/internal/testkit/openloop"
	"github.com/parley-go/parley/lb/grpclb"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
)

// limited puts a rate limit in front of a service that has room, so the limit is the capacity.
func limited[L any](newLimit func(cell) L, wrap func(cell, L, call) call) starter {
	return func(c cell) call { return wrap(c, newLimit(c), openloop.Work(c.seed, c.alone())) }
}

// pooled puts the guards of the cell in front of one pool of workers.
func pooled(newGuard func(cell) breaker.Guard, wrap func(cell, breaker.Guard, call) call) starter {
	return func(c cell) call {
		pool := openloop.Pool(c.workers, openloop.Work(c.seed, c.alone()))
		var guarded []call
		for range c.guards {
			guarded = append(guarded, wrap(c, newGuard(c), pool))
		}
		return openloop.Spread(c.seed, guarded)
	}
}

func then(first, second call) call {
	return func(ctx context.Context) error {
		if err := first(ctx); err != nil {
			return err
		}
		return second(ctx)
	}
}

func limitWait(_ cell, l ratelimit.Waiter, next call) call { return then(l.Wait, next) }

func limitHTTP(c cell, l ratelimit.Waiter, next call) call {
	return httpClient(c, ratelimit.RoundTripper(l, httpServer{handler(next)}))
}

func limitGRPC(_ cell, l ratelimit.Waiter, next call) call {
	return grpcClient(grpclb.LimitUnary(l), next)
}

func keyedWait(_ cell, k *ratelimit.Keyed[string], next call) call {
	return then(func(ctx context.Context) error { return k.Wait(ctx, "key") }, next)
}

func keyedMiddleware(c cell, k *ratelimit.Keyed[string], next call) call {
	return httpClient(c, httpServer{ratelimit.Middleware(k, func(*http.Request) string { return "key" }, handler(next))})
}

func keyedGRPCServer(_ cell, k *ratelimit.Keyed[string], next call) call {
	return grpcServer(grpclb.LimitUnaryServer(k, func(context.Context) string { return "key" }), next)
}

func guardRun(_ cell, g breaker.Guard, next call) call {
	return func(ctx context.Context) error { return breaker.Run(ctx, g, next) }
}

func guardHTTP(c cell, g breaker.Guard, next call) call {
	return httpClient(c, breaker.RoundTripper(g, httpServer{handler(next)}))
}

func guardMiddleware(c cell, g breaker.Guard, next call) call {
	return httpClient(c, httpServer{breaker.Middleware(g, handler(next))})
}

func guardGRPC(_ cell, g breaker.Guard, next call) call {
	return grpcClient(grpclb.GuardUnary(g), next)
}

func guardGRPCServer(_ cell, g breaker.Guard, next call) call {
	return grpcServer(grpclb.GuardUnaryServer(g), next)
}

// inHandler sets up a guard for an HTTP server, which sees no deadline whatever its clients do.
func inHandler(newGuard func(cell) breaker.Guard) func(cell) breaker.Guard {
	return func(c cell) breaker.Guard {
		c.callers = onlyCancel
		return newGuard(c)
	}
}

func handler(next call) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if next(r.Context()) != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
}

// An httpServer serves requests in memory.
type httpServer struct{ handler http.Handler }

func (s httpServer) RoundTrip(r *http.Request) (*http.Response, error) {
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody, Request: r}
	serve := openloop.HideDeadline(func(ctx context.Context) error {
		s.handler.ServeHTTP(responseWriter{response}, r.WithContext(ctx))
		return context.Cause(r.Context())
	})
	if err := serve(r.Context()); err != nil {
		return nil, err
	}
	return response, nil
}

// A responseWriter drops the body.
type responseWriter struct{ response *http.Response }

func (w responseWriter) Header() http.Header         { return w.response.Header }
func (w responseWriter) WriteHeader(code int)        { w.response.StatusCode = code }
func (w responseWriter) Write(b []byte) (int, error) { return len(b), nil }

func httpClient(c cell, transport http.RoundTripper) call {
	if c.callers == withRetries {
		transport = retry.RoundTripper(c.retryPolicy(), transport)
	}
	request := &http.Request{Method: http.MethodGet, URL: &url.URL{Scheme: "http", Host: "service.test"}, Header: http.Header{}}
	return func(ctx context.Context) error {
		response, err := transport.RoundTrip(request.WithContext(ctx))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(http.StatusText(response.StatusCode))
		}
		return nil
	}
}

func grpcClient(intercept grpc.UnaryClientInterceptor, next call) call {
	invoke := func(ctx context.Context, _ string, _, _ any, _ *grpc.ClientConn, options ...grpc.CallOption) error {
		for _, option := range options {
			if o, ok := option.(grpc.PeerCallOption); ok {
				o.PeerAddr.Addr = &net.TCPAddr{} // the call has reached a server
			}
		}
		return status.FromContextError(next(ctx)).Err()
	}
	return func(ctx context.Context) error { return intercept(ctx, "/service/Get", nil, nil, nil, invoke) }
}

func grpcServer(intercept grpc.UnaryServerInterceptor, next call) call {
	handle := func(ctx context.Context, _ any) (any, error) { return nil, status.FromContextError(next(ctx)).Err() }
	return func(ctx context.Context) error {
		_, err := intercept(ctx, nil, &grpc.UnaryServerInfo{FullMethod: "/service/Get"}, handle)
		return remote(err)
	}
}

// remote drops the type of an error, as a network does. A client then repeats a refused call.
func remote(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(err.Error())
}
