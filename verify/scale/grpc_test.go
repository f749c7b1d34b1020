package scale

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/lb/grpclb"
)

const grpcMethod = "/scale/Call"

// grpcHandler answers each method as server i of the model does.
func grpcHandler(s *simulation, model *servers, i int) grpc.StreamHandler {
	return func(_ any, call grpc.ServerStream) error {
		a := model.begin(i, s.elapsed())
		defer model.end(i, a)
		if model.sendsHeader(a) {
			time.Sleep(seconds(a.header))
			if err := call.SendHeader(nil); err != nil {
				return err
			}
			a.takes -= a.header
		}
		if errors.Is(a.err, context.DeadlineExceeded) {
			<-call.Context().Done()
			return status.FromContextError(a.err).Err()
		}
		time.Sleep(seconds(a.takes))
		switch {
		case errors.Is(a.err, errThrottled):
			return status.Error(codes.ResourceExhausted, a.err.Error())
		case a.err != nil:
			return status.Error(codes.Internal, a.err.Error())
		}
		return call.SendMsg(new(emptypb.Empty))
	}
}

// startGRPCServers returns the options with which a client finds the servers, in memory. Their
// health services always report SERVING.
func startGRPCServers(t *testing.T, s *simulation, model *servers) []grpc.DialOption {
	listeners := map[string]*bufconn.Listener{}
	var state resolver.State
	for i := range model.cell.backends {
		server := grpc.NewServer(grpc.UnknownServiceHandler(grpcHandler(s, model, i)), grpc.WaitForHandlers(true))
		grpc_health_v1.RegisterHealthServer(server, health.NewServer())
		address, listener := strconv.Itoa(i), bufconn.Listen(64<<10)
		go func() { _ = server.Serve(listener) }()
		t.Cleanup(server.Stop)
		listeners[address] = listener
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: address}}})
	}
	addresses := manual.NewBuilderWithScheme("memory")
	addresses.InitialState(state)
	return []grpc.DialOption{
		grpc.WithResolvers(addresses),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return listeners[address].DialContext(ctx)
		}),
	}
}

// withTimeout returns the context of a call.
func (c cell) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.timeout == never {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, seconds(c.timeout))
}

func callGRPC(ctx context.Context, c cell, conn *grpc.ClientConn) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	if c.shape != stream {
		return conn.Invoke(ctx, grpcMethod, new(emptypb.Empty), new(emptypb.Empty))
	}
	call, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, grpcMethod)
	if err != nil {
		return err
	}
	_ = call.SendMsg(new(emptypb.Empty)) // RecvMsg reports the error
	for err == nil {
		err = call.RecvMsg(new(emptypb.Empty))
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// runGRPC runs a cell with the client of the package comment of grpclb.
func runGRPC(t *testing.T, c cell, policy lb.Policy) result {
	return repeat(func(seed uint64, r *result) {
		synctest.Test(t, func(t *testing.T) {
			builder, err := grpclb.New("parley", lb.Config{Policy: policy, Seed: seed})
			require.NoError(t, err)
			balancer.Register(builder)
			s := newBubbleSimulation()
			options := append(builder.DialOptions(), startGRPCServers(t, s, newServers(c, seed))...)
			conn, err := grpc.NewClient("memory:///scale", options...)
			require.NoError(t, err)
			defer conn.Close()
			s.offer(c, seed, r, func(done func(bool)) {
				s.inBackground(func() error { return callGRPC(t.Context(), c, conn) }, done)
			})
		})
	})
}

// The grid has no dead server, because gRPC itself hides that from each policy.
func TestDefaultPolicyInGRPC(t *testing.T) {
	grid{
		faults:   []fault{calm, hangs, slow, failing, throttles},
		shapes:   []shape{even, stream},
		backends: []int{3},
		maxRate:  10,
		sample: named(
			"hang/open/even/call=100ms/timeout=none/rate=1/backends=3",
			"slow/open/stream/call=5s/timeout=none/rate=1/backends=3",
		),
		maxInFlight: 600,
	}.run(t, func(t *testing.T, c cell) {
		c.maxLost = grpcPoolBounds[c.String()]
		compare(t, c, runGRPC(t, c, nil), runGRPC(t, c, lb.RoundRobin{}), "round robin")
	})
}
