package grpclb

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// A subConn is the connection to one server. It uses a server that refuses health checks,
// for example because they lack the token that the client adds to its calls. gRPC reports
// such a server as unhealthy and drops the status code, so subConn asks the server itself.
type subConn struct{ balancer.SubConn }

// RegisterHealthListener holds back a failure of the first health check until its reason is known.
func (s *subConn) RegisterHealthListener(listener func(balancer.SubConnState)) {
	var wasHealthy, asking bool // gRPC does not call a listener concurrently
	s.SubConn.RegisterHealthListener(func(state balancer.SubConnState) {
		wasHealthy = wasHealthy || state.ConnectivityState == connectivity.Ready
		switch {
		case wasHealthy || state.ConnectivityState != connectivity.TransientFailure:
			listener(state)
		case !asking:
			asking = true
			go s.restartHealthCheck(listener)
		}
	})
}

// restartHealthCheck finds out whether the server refuses health checks, and registers the
// listener accordingly. It returns early if the connection ends.
func (s *subConn) restartHealthCheck(listener func(balancer.SubConnState)) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	conn, release := s.GetOrBuildProducer(&connProducer{cancel})
	defer release()
	refuses := refusesHealthChecks(ctx, conn.(grpc.ClientConnInterface))
	if ctx.Err() != nil {
		return
	}
	s.SubConn.RegisterHealthListener(func(state balancer.SubConnState) {
		refuses = refuses && state.ConnectivityState != connectivity.Ready
		if refuses {
			state = balancer.SubConnState{ConnectivityState: connectivity.Ready}
		}
		listener(state)
	})
}

// A connProducer gives access to the connection of a SubConn.
type connProducer struct{ onClose func() }

func (p *connProducer) Build(conn any) (balancer.Producer, func()) { return conn, p.onClose }

func refusesHealthChecks(ctx context.Context, conn grpc.ClientConnInterface) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	stream, err := healthpb.NewHealthClient(conn).Watch(ctx, &healthpb.HealthCheckRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied, codes.InvalidArgument, codes.FailedPrecondition, codes.Unknown:
		return true
	}
	return false
}
