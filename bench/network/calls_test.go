//go:build linux

package network

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/parley-go/parley/transport/tcp"
)

// A caller sends a request from the first host to the second, which responds with 100 bytes.
type caller func(ctx context.Context, request []byte) error

func (c caller) ready() error { return c.call(context.Background(), smallSize)() }

func (c caller) call(ctx context.Context, size int) operation {
	request := randomBytes(size)
	return func() error {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		return c(ctx, request)
	}
}

// grpcPingInterval is the shortest time between keep-alive pings that a client of gRPC accepts.
const grpcPingInterval = 10 * time.Second

// firstLargeSize makes Parley open its connection for large bodies.
const firstLargeSize = 40_000

// BenchmarkCalls compares transport/tcp with gRPC. After a first call, it makes nine calls of 100 bytes
// and one of 40 kB. The times are in round trips. The least is 1 for a small call, and 2 for the large
// one because of the slow start of TCP. Parley opens another connection for its first large body.
func BenchmarkCalls(b *testing.B) {
	columns := []column[caller]{{"parley", startTCP}, {"grpc", startGRPCWithPings}}
	table[caller]{2, allLinks, columns, func(c caller, s *site) (figures, error) {
		const calls = 9
		var small *outcomes
		bytes := s.bytesOf(func() { small = inSequence(calls, c.call(b.Context(), smallSize)) })
		large := inSequence(1, c.call(b.Context(), firstLargeSize))
		return figures{
			"small-call":       small.medianIn(s.Shape().RoundTrip),
			"first-large-call": large.medianIn(s.Shape().RoundTrip),
			"bytes/small-call": bytes / calls,
		}, nil
	}}.run(b)
}

// BenchmarkIdle counts the traffic of a minute that begins 5 s after a call of 40 kB. Parley sends a ping
// every 1.25 s on each of its two connections, and notices a silent peer within 5 s. gRPC sends no
// keep-alive pings by default. Here its client sends one every 10 s, and needs up to 30 s, with its default
// timeout for a ping. A client accepts no shorter interval, so no timeout brings it to 5 s.
func BenchmarkIdle(b *testing.B) {
	columns := []column[caller]{{"parley", startTCP}, {"grpc/without=noticing silence in 5 s", startGRPCWithPings}}
	table[caller]{2, allLinks, columns, measureIdle}.run(b)
}

// BenchmarkIdleWithLongKeepAlive repeats Idle with a tcp.Config.KeepAlive of 30 s, so that both clients
// notice a silent peer within that time.
func BenchmarkIdleWithLongKeepAlive(b *testing.B) {
	startParley := func(t testing.TB, s *site) caller {
		return startTCPWithConfig(t, s, tcp.Config{KeepAlive: 30 * time.Second})
	}
	columns := []column[caller]{{"parley", startParley}, {"grpc", startGRPCWithPings}}
	table[caller]{2, allLinks, columns, measureIdle}.run(b)
}

func measureIdle(c caller, s *site) (figures, error) {
	// The pause keeps the pings of gRPC away from both ends of the period, so that each run counts six.
	pause, period := grpcPingInterval/2, time.Minute
	if testing.Short() {
		pause, period = time.Second, time.Second
	}
	if err := c.call(context.Background(), firstLargeSize)(); err != nil {
		return nil, err
	}
	time.Sleep(pause)
	return figures{"idle-bytes-per-second": s.idleBytes(period)}, nil
}

// BenchmarkBulkCalls makes calls of 100 kB, from enough callers to fill the link twice during a round trip
// and 20 ms. After 5 s, it measures for 5 s which share of the link the completed requests take, and the
// median time of small calls beside them. Here the columns run one after the other.
func BenchmarkBulkCalls(b *testing.B) {
	for _, c := range []column[caller]{{"parley", startTCP}, {"grpc", startGRPC}} {
		table[caller]{2, allLinks, []column[caller]{c}, measureBulk}.run(b)
	}
}

func measureBulk(c caller, s *site) (figures, error) {
	const size, period, smallCalls = 100_000, 5 * time.Second, 20
	link := s.Shape()
	ctx, cancel := context.WithCancel(context.Background())
	l := startLoad(1+int(2*(link.RoundTrip+20*time.Millisecond)/link.TimeToSend(size)), c.call(ctx, size))
	defer l.stop()
	defer cancel()
	time.Sleep(5 * time.Second)
	small := make(chan *outcomes)
	go func() { small <- atIntervals(smallCalls, period/smallCalls, c.call(ctx, smallSize)) }()
	completed := l.successesIn(period)
	latency := (<-small).medianIn(time.Millisecond)
	if failures := l.failures.Load(); failures > 0 {
		return nil, fmt.Errorf("%d calls have failed", failures)
	}
	return figures{"%-of-link": s.percentOfLink(completed*size, period), "small-call-ms": latency}, nil
}

func startTCP(t testing.TB, s *site) caller { return startTCPWithConfig(t, s, tcp.Config{}) }

func startTCPWithConfig(t testing.TB, s *site, config tcp.Config) caller {
	response := randomBytes(smallSize)
	client := s.transportWithConfig(t, s.Hosts[0], config)
	server := s.transportWithConfig(t, s.Hosts[1], config)
	server.Serve("call", func(context.Context, string, []byte) ([]byte, error) { return response, nil })
	return func(ctx context.Context, request []byte) error {
		_, err := client.Call(ctx, server.Local(), "call", request)
		return err
	}
}

func startGRPC(t testing.TB, s *site) caller { return startGRPCWithOptions(t, s, nil, nil) }

// startGRPCWithPings also lets the server permit the pings, because it would close the connection otherwise.
func startGRPCWithPings(t testing.TB, s *site) caller {
	policy := keepalive.EnforcementPolicy{MinTime: grpcPingInterval / 2, PermitWithoutStream: true}
	pings := keepalive.ClientParameters{Time: grpcPingInterval, PermitWithoutStream: true}
	return startGRPCWithOptions(t, s,
		[]grpc.ServerOption{grpc.KeepaliveEnforcementPolicy(policy)}, []grpc.DialOption{grpc.WithKeepaliveParams(pings)})
}

func startGRPCWithOptions(t testing.TB, s *site, serverOptions []grpc.ServerOption, dialOptions []grpc.DialOption) caller {
	from, to := s.Hosts[0], s.Hosts[1]
	response := wrapperspb.Bytes(randomBytes(smallSize))
	server := grpc.NewServer(append(serverOptions, grpc.Creds(credentials.NewTLS(s.mutualTLS(t, to))))...)
	server.RegisterService(&grpc.ServiceDesc{ServiceName: "Bench", Methods: []grpc.MethodDesc{{
		MethodName: "Call",
		Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			return response, decode(new(wrapperspb.BytesValue))
		},
	}}}, nil)
	listener, err := to.Listen(peerAddress(to))
	require.NoError(t, err)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	client, err := grpc.NewClient("passthrough:///"+peerAddress(to), append(dialOptions,
		grpc.WithContextDialer(from.Dial), grpc.WithTransportCredentials(credentials.NewTLS(s.mutualTLS(t, from))))...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return func(ctx context.Context, request []byte) error {
		return client.Invoke(ctx, "/Bench/Call", wrapperspb.Bytes(request), new(wrapperspb.BytesValue))
	}
}
