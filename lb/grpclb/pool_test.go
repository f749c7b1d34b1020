package grpclb_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/lb/grpclb"
)

// A pool has the servers a, b and c in memory, for tests in a synctest bubble. Each server
// reads all messages of a call and answers with its name.
type pool struct {
	handle       func(ctx context.Context, server string) error // runs before the answer
	connectDelay map[string]time.Duration
	priority     map[string]int
	serve        []grpc.ServerOption

	*client
	health map[string]*health.Server
	dial   func(options ...grpc.DialOption) *client // opens another connection to the servers
}

func (p *pool) start(t *testing.T, policy string, options ...grpc.DialOption) {
	t.Cleanup(func() { time.Sleep(time.Hour) }) // until delayed dials have ended
	p.health = map[string]*health.Server{}
	listeners := map[string]*bufconn.Listener{}
	var state resolver.State
	for _, name := range []string{"a", "b", "c"} {
		s := grpc.NewServer(append(p.serve, grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			return p.answer(name, stream)
		}))...)
		listener := bufconn.Listen(1 << 16)
		p.health[name], listeners[name] = health.NewServer(), listener
		grpc_health_v1.RegisterHealthServer(s, p.health[name])
		go func() { _ = s.Serve(listener) }()
		t.Cleanup(s.Stop)
		endpoint := resolver.Endpoint{Addresses: []resolver.Address{{Addr: name}}}
		state.Endpoints = append(state.Endpoints, grpclb.WithBackend(endpoint, lb.Backend{Priority: p.priority[name]}))
	}
	dialer := grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) {
		time.Sleep(p.connectDelay[name])
		return listeners[name].DialContext(ctx)
	})
	p.dial = func(options ...grpc.DialOption) *client {
		c := connect(t, policy, state, append(options, dialer)...)
		c.conn.Connect()
		time.Sleep(time.Millisecond)
		return c
	}
	p.client = p.dial(options...)
}

func (p *pool) answer(name string, stream grpc.ServerStream) (err error) {
	for err == nil {
		err = stream.RecvMsg(new(wrapperspb.StringValue))
	}
	if err != io.EOF {
		return err
	}
	if p.handle != nil {
		if err := p.handle(stream.Context(), name); err != nil {
			return err
		}
	}
	err = stream.SendMsg(wrapperspb.String(name))
	if method, _ := grpc.MethodFromServerStream(stream); method == "/shop/Watch" {
		<-stream.Context().Done()
	}
	return err
}

// get makes a unary call.
func (p *pool) get(ctx context.Context, request string, options ...grpc.CallOption) (server string, err error) {
	var reply wrapperspb.StringValue
	err = p.conn.Invoke(ctx, "/shop/Get", wrapperspb.String(request), &reply, options...)
	return reply.Value, err
}

func (p *pool) mustGet(t *testing.T, ctx context.Context, options ...grpc.CallOption) (server string) {
	t.Helper()
	server, err := p.get(ctx, "", options...)
	require.NoError(t, err)
	return server
}

// watch receives the first message of a stream that stays open.
func (p *pool) watch(ctx context.Context, request string) error {
	stream, err := p.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/shop/Watch")
	if err != nil {
		return err
	}
	if err := stream.SendMsg(wrapperspb.String(request)); err != nil {
		return err
	}
	return stream.RecvMsg(new(wrapperspb.StringValue))
}

// upload sends a valid message, pauses, and sends the last one.
func (p *pool) upload(ctx context.Context, pause time.Duration, last string) error {
	stream, err := p.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, "/shop/Upload")
	if err != nil {
		return err
	}
	_ = stream.SendMsg(wrapperspb.String("first")) // RecvMsg returns the error
	time.Sleep(pause)
	_ = stream.SendMsg(wrapperspb.String(last))
	_ = stream.CloseSend()
	return stream.RecvMsg(new(wrapperspb.StringValue))
}

func TestServerKeepsItsNameIfItsAddressesAreReordered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(pool)
		p.start(t, "parley")
		resolve := func(first, second string) {
			p.resolver.UpdateState(resolver.State{Endpoints: []resolver.Endpoint{
				{Addresses: []resolver.Address{{Addr: first}, {Addr: second}}},
				{Addresses: []resolver.Address{{Addr: "c"}}},
			}})
			synctest.Wait()
		}
		resolve("b", "a")
		require.NoError(t, p.balancer().Drain("b"))
		resolve("a", "b")
		for range 20 {
			server, err := p.get(t.Context(), "")
			require.NoError(t, err)
			require.Equal(t, "c", server)
		}
	})
}
