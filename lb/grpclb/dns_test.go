package grpclb_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// A dnsService has programs in memory, and a client whose resolver has the scheme dns. The test decides
// when a lookup happens. It works in a synctest bubble.
type dnsService struct {
	t         *testing.T
	resolver  *manual.Resolver
	conn      *grpc.ClientConn
	listeners sync.Map // by address
	dials     atomic.Int64
	dialsHang atomic.Bool // until a program has the address, as when a pod is gone
}

// A program answers each call with its name.
type program struct {
	stop   func()
	health *health.Server
}

func (s *dnsService) start(address, name string) program {
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		return stream.SendMsg(wrapperspb.String(name))
	}))
	p := program{health: health.NewServer(), stop: func() {
		s.listeners.Delete(address)
		server.Stop()
		time.Sleep(time.Second)
	}}
	grpc_health_v1.RegisterHealthServer(server, p.health)
	listener := bufconn.Listen(1 << 16)
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(server.Stop)
	s.listeners.Store(address, listener)
	time.Sleep(2 * time.Second) // until the client has dialed again
	return p
}

func (s *dnsService) dial(ctx context.Context, address string) (net.Conn, error) {
	s.dials.Add(1)
	for {
		if listener, ok := s.listeners.Load(address); ok {
			return listener.(*bufconn.Listener).DialContext(ctx)
		}
		if !s.dialsHang.Load() || ctx.Err() != nil {
			return nil, errors.New("connection refused")
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// list is a lookup that finds the addresses. gRPC's DNS resolver reports many failures as an empty list.
func (s *dnsService) list(addresses ...string) error {
	var state resolver.State
	for _, address := range addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	defer synctest.Wait()
	return s.resolver.CC().UpdateState(state)
}

// answers returns the different results of some calls.
func (s *dnsService) answers() (answers []string) {
	seen := map[string]bool{}
	for range 6 {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
		var answer wrapperspb.StringValue
		if err := s.conn.Invoke(ctx, "/shop/Get", wrapperspb.String(""), &answer); err != nil {
			answer.Value = err.Error()
		}
		cancel()
		if !seen[answer.Value] {
			seen[answer.Value] = true
			answers = append(answers, answer.Value)
		}
	}
	return answers
}

const noServers = "rpc error: code = Unavailable desc = grpclb: the resolver has found no servers"

func TestServersWhileDNSListsNone(t *testing.T) {
	for name, c := range map[string]struct {
		events func(s *dnsService, a, b program)
		want   []string
	}{
		"working servers stay": {func(s *dnsService, _, _ program) {
			for range 3 {
				require.ErrorIs(s.t, s.list(), balancer.ErrBadResolverState, "the resolver asks again soon")
				time.Sleep(2 * time.Minute)
			}
		}, []string{"a", "b"}},
		"a temporary error follows": {func(s *dnsService, _, _ program) {
			_ = s.list()
			s.resolver.CC().ReportError(errors.New("server misbehaving"))
		}, []string{"a", "b"}},
		"the next list replaces them": {func(s *dnsService, _, _ program) {
			_ = s.list()
			s.start("3:1", "c")
			require.NoError(s.t, s.list("3:1"))
		}, []string{"c"}},
		"one is unhealthy": {func(s *dnsService, a, _ program) {
			_ = s.list()
			a.health.Shutdown()
		}, []string{"b"}},
		"an ended server is not dialed after the next lookup": {func(s *dnsService, a, _ program) {
			_ = s.list()
			a.stop()
			_ = s.list()
			s.dials.Store(0)
			time.Sleep(time.Minute)
			require.Zero(s.t, s.dials.Load())
		}, []string{"b"}},
		"another program gets an unlisted address": {func(s *dnsService, a, _ program) {
			_ = s.list()
			a.stop()
			s.start("1:1", "stranger")
		}, []string{"b"}},
		"another program is the only one": {func(s *dnsService, a, b program) {
			_ = s.list()
			a.stop()
			b.stop()
			s.start("1:1", "stranger")
		}, []string{noServers}},
		"another program comes before the lookup": {func(s *dnsService, a, _ program) {
			a.stop()
			s.start("1:1", "stranger")
			_ = s.list()
		}, []string{"b"}},
		"another program answers a dial that a stale list has allowed": {func(s *dnsService, a, _ program) {
			s.dialsHang.Store(true)
			a.stop()
			_ = s.list("1:1", "2:1")
			s.start("1:1", "stranger")
			_ = s.list()
		}, []string{"b"}},
		"a restarted server was listed again": {func(s *dnsService, a, _ program) {
			a.stop()
			s.start("1:1", "a")
			_ = s.list("1:1", "2:1")
			_ = s.list()
		}, []string{"a", "b"}},
		"a restarted server returns with DNS": {func(s *dnsService, a, _ program) {
			_ = s.list()
			a.stop()
			_ = s.list("1:1", "2:1")
			s.start("1:1", "a")
		}, []string{"a", "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &dnsService{t: t, resolver: manual.NewBuilderWithScheme("dns")}
				a, b := s.start("1:1", "a"), s.start("2:1", "b")
				var err error
				s.conn, err = grpc.NewClient("orders.test:1", append(policies["robin"].DialOptions(), // dns is the default scheme
					grpc.WithResolvers(s.resolver), grpc.WithContextDialer(s.dial), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
				require.NoError(t, err)
				defer s.conn.Close()
				s.conn.Connect()
				require.NoError(t, s.list("1:1", "2:1"))
				require.ElementsMatch(t, []string{"a", "b"}, s.answers())

				c.events(s, a, b)
				synctest.Wait()
				require.ElementsMatch(t, c.want, s.answers())
			})
		})
	}
}
