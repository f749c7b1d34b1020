package stack

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/lb/grpclb"
	"github.com/parley-go/parley/retry"
)

const (
	repeatableMethod = "/shop.Shop/Get"
	otherMethod      = "/shop.Shop/Order"
)

func startGRPC(t *testing.T, s *service, config lb.Config, policy retry.Policy) client {
	var state resolver.State
	for _, b := range s.backends {
		server := grpc.NewServer(grpc.UnknownServiceHandler(grpcHandler(s, b)))
		grpc_health_v1.RegisterHealthServer(server, health.NewServer())
		go server.Serve(b.listener)
		b.shutDown = server.GracefulStop
		t.Cleanup(server.Stop)
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: b.name}}})
	}
	servers := manual.NewBuilderWithScheme("stack")
	servers.InitialState(state)
	builder, err := grpclb.New("stack", config)
	require.NoError(t, err)
	balancer.Register(builder)
	guard, err := breaker.New(breaker.Config{})
	require.NoError(t, err)
	conn, err := grpc.NewClient("stack:///shop", append(builder.DialOptions(),
		grpc.WithResolvers(servers),
		grpc.WithContextDialer(s.dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithChainUnaryInterceptor(grpclb.RetryUnary(policy, isRepeatable), grpclb.GuardUnary(guard)),
		grpc.WithStreamInterceptor(grpclb.GuardStream(guard)),
	)...)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })

	return func(ctx context.Context, c call) error {
		ctx = metadata.AppendToOutgoingContext(grpclb.WithHashKey(ctx, c.id), "id", c.id, "kind", string(c.kind))
		if c.kind != unary {
			return callStream(ctx, conn, policy, c)
		}
		var reply wrapperspb.StringValue
		if err := conn.Invoke(ctx, c.grpcMethod(), wrapperspb.String(""), &reply); err != nil {
			return err
		}
		return checkAnswer(c.kind, reply.Value)
	}
}

func (c call) grpcMethod() string {
	if c.repeatable {
		return repeatableMethod
	}
	return otherMethod
}

// callStream repeats a stream until its first answer, and then reads the rest.
func callStream(ctx context.Context, conn *grpc.ClientConn, policy retry.Policy, c call) error {
	if !c.repeatable {
		policy.Attempts = 1
	}
	var reply wrapperspb.StringValue
	opened, release, err := retry.Open(lb.WithTried(ctx), policy, func(ctx context.Context) (grpc.ClientStream, error) {
		opened, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: c.kind == stream}, c.grpcMethod())
		if err != nil {
			return nil, err
		}
		for part := range slices.Chunk([]byte(c.kind.content()), 3000) {
			opened.SendMsg(wrapperspb.String(string(part))) // RecvMsg returns the error
		}
		opened.CloseSend()
		return opened, opened.RecvMsg(&reply)
	})
	if err != nil {
		return err
	}
	defer release()
	var got strings.Builder
	got.WriteString(reply.Value)
	for c.kind == stream {
		if err := opened.RecvMsg(&reply); err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		got.WriteString(reply.Value)
	}
	return checkAnswer(c.kind, got.String())
}

func grpcHandler(s *service, b *backend) grpc.StreamHandler {
	return func(_ any, call grpc.ServerStream) error {
		size := 0
		for {
			var part wrapperspb.StringValue
			if err := call.RecvMsg(&part); err == io.EOF {
				break
			} else if err != nil {
				return err
			}
			size += len(part.Value)
		}
		header, _ := metadata.FromIncomingContext(call.Context())
		switch s.run(call.Context(), b, header["id"][0]) {
		case rejecting:
			call.SetTrailer(metadata.Pairs("grpc-retry-pushback-ms", "30000"))
			return status.Error(codes.ResourceExhausted, "too many calls")
		case failing, hanging:
			return status.Error(codes.Unavailable, "no database")
		}
		answer(kind(header["kind"][0]), size, func(text string) { call.SendMsg(wrapperspb.String(text)) })
		return nil
	}
}
