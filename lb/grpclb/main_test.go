package grpclb_test

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	testpb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/lb/grpclb"
)

// policies is global, because a policy can only be registered before the first connection.
var policies = map[string]*grpclb.Builder{}

// balancerFailures counts the failures that the policy "counting" has seen.
var balancerFailures atomic.Int64

func TestMain(m *testing.M) {
	for name, config := range map[string]lb.Config{
		"parley":   {DisableSlowStart: true},
		"counting": {Failed: func(error) bool { balancerFailures.Add(1); return true }},
		"zones":    {Zone: "near"},
		"hash":     {Policy: lb.ConsistentHash{}},
		"robin":    {Policy: lb.RoundRobin{}, DisableSlowStart: true},
	} {
		policy, err := grpclb.New(name, config)
		if err != nil {
			panic(err)
		}
		policies[name] = policy
		balancer.Register(policy)
	}
	goleak.VerifyTestMain(m)
}

const (
	emptyCall = "/grpc.testing.TestService/EmptyCall"
	timeout   = 30 * time.Second // for tests that would otherwise hang
)

// A server is a real gRPC server. Its handler can change while it runs.
type server struct {
	testpb.UnimplementedTestServiceServer
	*grpc.Server
	address string
	health  *health.Server
	handler atomic.Pointer[func(ctx context.Context) error]
	calls   atomic.Int64
}

func startServer(t *testing.T, options ...grpc.ServerOption) *server {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := &server{Server: grpc.NewServer(options...), address: listener.Addr().String(), health: health.NewServer()}
	s.handle(func(context.Context) error { return nil })
	testpb.RegisterTestServiceServer(s, s)
	grpc_health_v1.RegisterHealthServer(s, s.health)
	go func() { _ = s.Serve(listener) }()
	t.Cleanup(s.Stop)
	return s
}

func startServers(t *testing.T, count int) (servers []*server) {
	for range count {
		servers = append(servers, startServer(t))
	}
	return servers
}

func (s *server) handle(f func(ctx context.Context) error) { s.handler.Store(&f) }

func (s *server) EmptyCall(ctx context.Context, _ *testpb.Empty) (*testpb.Empty, error) {
	s.calls.Add(1)
	return &testpb.Empty{}, (*s.handler.Load())(ctx)
}

func (s *server) UnaryCall(ctx context.Context, _ *testpb.SimpleRequest) (*testpb.SimpleResponse, error) {
	s.calls.Add(1)
	return &testpb.SimpleResponse{ServerId: s.address}, (*s.handler.Load())(ctx)
}

// FullDuplexCall answers every message, until the client closes the stream.
func (s *server) FullDuplexCall(stream grpc.BidiStreamingServer[testpb.StreamingOutputCallRequest, testpb.StreamingOutputCallResponse]) error {
	s.calls.Add(1)
	for {
		if _, err := stream.Recv(); err != nil {
			return nil
		}
		if err := (*s.handler.Load())(stream.Context()); err != nil {
			return err
		}
		if err := stream.Send(&testpb.StreamingOutputCallResponse{}); err != nil {
			return err
		}
	}
}

func endpoints(servers ...*server) (state resolver.State) {
	for _, s := range servers {
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: s.address}}})
	}
	return state
}

// A client has a connection that uses a policy.
type client struct {
	testpb.TestServiceClient
	conn     *grpc.ClientConn
	resolver *manual.Resolver
	policy   *grpclb.Builder
}

func connect(t *testing.T, policy string, state resolver.State, options ...grpc.DialOption) *client {
	c := &client{resolver: manual.NewBuilderWithScheme("test"), policy: policies[policy]}
	c.resolver.InitialState(state)
	options = slices.Concat(c.policy.DialOptions(), []grpc.DialOption{
		grpc.WithResolvers(c.resolver), grpc.WithTransportCredentials(insecure.NewCredentials()),
	}, options)
	var err error
	c.conn, err = grpc.NewClient("test:///"+t.Name(), options...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.conn.Close() })
	c.TestServiceClient = testpb.NewTestServiceClient(c.conn)
	return c
}

// balancer returns the balancer of the connection.
func (c *client) balancer() *lb.Balancer {
	for target, b := range c.policy.Balancers() {
		if target == c.conn.CanonicalTarget() {
			return b
		}
	}
	return nil
}

// waitConnected resets the counts of calls, and waits until every server has answered a call. It waits for
// all servers at once, because the default policy avoids a server whose first calls were slow.
func (c *client) waitConnected(t *testing.T, servers ...*server) {
	resetCalls(servers...)
	hasNoCall := func(s *server) bool { return s.calls.Load() == 0 }
	require.Eventually(t, func() bool {
		_, err := c.EmptyCall(t.Context(), &testpb.Empty{}, grpc.WaitForReady(true))
		return err == nil && !slices.ContainsFunc(servers, hasNoCall)
	}, timeout, time.Millisecond)
}

func resetCalls(servers ...*server) {
	for _, s := range servers {
		s.calls.Store(0)
	}
}
