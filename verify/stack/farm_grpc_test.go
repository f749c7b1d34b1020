package stack

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/parley-go/parley/lb/grpclb"
)

const badMethod = "/shop.Shop/Bad"

// A grpcFarm has a real gRPC server in front of each server of a farm.
type grpcFarm struct {
	listeners map[string]*bufconn.Listener

	mu    sync.Mutex
	conns map[string][]net.Conn
}

func (f *farm) startGRPC() {
	f.grpc = &grpcFarm{listeners: map[string]*bufconn.Listener{}, conns: map[string][]net.Conn{}}
	f.t.Cleanup(func() { time.Sleep(time.Minute) }) // lets the goroutines of closed connections end
	for name, s := range f.servers {
		options := []grpc.ServerOption{grpc.NumStreamWorkers(64)} // growing new stacks would take much of the time
		if s.guard != nil {
			options = append(options, grpc.UnaryInterceptor(grpclb.GuardUnaryServer(s.guard)))
			s.guard = nil
		}
		server := grpc.NewServer(options...)
		server.RegisterService(&grpc.ServiceDesc{ServiceName: "shop.Shop", Methods: []grpc.MethodDesc{
			{MethodName: "Get", Handler: f.grpcMethod(name, "/")},
			{MethodName: "Order", Handler: f.grpcMethod(name, "/")},
			{MethodName: "Bad", Handler: f.grpcMethod(name, badPath)},
		}}, nil)
		grpc_health_v1.RegisterHealthServer(server, health.NewServer())
		listener := bufconn.Listen(1 << 16)
		f.grpc.listeners[name] = listener
		go server.Serve(listener)
		f.t.Cleanup(server.Stop)
	}
}

func (f *farm) grpcMethod(server, path string) grpc.MethodHandler {
	request := &http.Request{URL: &url.URL{Host: server, Path: path}}
	work := func(ctx context.Context, _ any) (any, error) {
		answer, err := f.RoundTrip(request.WithContext(ctx))
		switch {
		case err != nil:
			return nil, status.FromContextError(err).Err()
		case answer.StatusCode == http.StatusInternalServerError:
			return nil, status.Error(codes.Internal, "broken")
		case answer.StatusCode != http.StatusOK:
			return nil, status.Error(codes.Unavailable, "no database")
		}
		return new(emptypb.Empty), nil
	}
	return func(_ any, ctx context.Context, decode func(any) error, guard grpc.UnaryServerInterceptor) (any, error) {
		if err := decode(new(emptypb.Empty)); err != nil {
			return nil, err
		}
		if guard == nil {
			return work(ctx, nil)
		}
		defer time.Sleep(roundTrip) // a rejection takes time too
		return guard(ctx, nil, new(grpc.UnaryServerInfo), work)
	}
}

func (g *grpcFarm) disconnect(server string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, conn := range g.conns[server] {
		conn.Close()
	}
}

func (f *farm) dial(ctx context.Context, server string) (net.Conn, error) {
	if f.faultOf(server) == refusing {
		return nil, dialError(syscall.ECONNREFUSED)
	}
	conn, err := f.grpc.listeners[server].DialContext(ctx)
	if err != nil {
		return nil, err
	}
	f.grpc.mu.Lock()
	defer f.grpc.mu.Unlock()
	f.grpc.conns[server] = append(f.grpc.conns[server], conn)
	return conn, nil
}

// overGRPC returns a caller with its own connection, and a timeout for all attempts of a call together.
func (f *farm) overGRPC(timeout time.Duration, options []grpc.DialOption) caller {
	if f.grpc == nil {
		f.startGRPC()
	}
	var state resolver.State
	for _, b := range f.backends {
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: b.Name}}})
	}
	servers := manual.NewBuilderWithScheme("farm")
	servers.InitialState(state)
	conn := must(grpc.NewClient("farm:///shop", append(options, grpc.WithResolvers(servers), grpc.WithContextDialer(f.dial))...))
	f.t.Cleanup(func() { conn.Close() })
	methods := map[request]string{read: repeatableMethod, write: otherMethod, badRead: badMethod}
	return func(r request) error {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		return conn.Invoke(ctx, methods[r], new(emptypb.Empty), new(emptypb.Empty))
	}
}
