// Package lb_test compares package lb with the load balancers of grpc-go, kratos and go-zero. It measures
// the time to pick a backend and to report the end of the call.
//
// The balancers of grpc-go and go-zero are measured through the balancer.Picker that a grpc.ClientConn
// would use, and those of kratos through selector.Selector. Weights are from 1 to 5 if the policy uses them.
//
// go-zero depends on etcd and Kubernetes and takes minutes to compile. It is compared only with the build
// tag gozero:
//
//	GOFLAGS=-tags=gozero go -C bench run . lb
package lb_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/go-kratos/kratos/v2/registry"
	"github.com/go-kratos/kratos/v2/selector"
	kratosp2c "github.com/go-kratos/kratos/v2/selector/p2c"
	kratoswrr "github.com/go-kratos/kratos/v2/selector/wrr"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
)

var sizes = []int{10, 1000}

func newBalancer(b *testing.B, policy lb.Policy, n int) *lb.Balancer {
	backends := make([]lb.Backend, n)
	for i := range backends {
		backends[i] = lb.Backend{Name: fmt.Sprintf("10.0.%d.%d:80", i/256, i%256), Weight: 1 + i%5}
		if policy != lb.Policy(lb.Weighted{}) {
			backends[i].Weight = 1
		}
	}
	balancer, err := lb.New(lb.Config{Policy: policy}, backends...)
	require.NoError(b, err)
	return balancer
}

// parley returns a function that calls Pick and Done.
func parley(b *testing.B, policy lb.Policy, n int) func() {
	balancer := newBalancer(b, policy, n)
	return func() {
		pick, _ := balancer.Pick(lb.Request{})
		pick.Done(nil)
	}
}

// parleyWithKeys is like parley, but gives each call the next of 1,024 keys.
func parleyWithKeys(b *testing.B, policy lb.Policy, n int) func() {
	balancer := newBalancer(b, policy, n)
	var keys [1024]string
	for i := range keys {
		keys[i] = fmt.Sprint("user:", i)
	}
	calls := 0
	return func() {
		calls++
		pick, _ := balancer.Pick(lb.Request{Key: keys[calls%len(keys)]})
		pick.Done(nil)
	}
}

func kratos(b *testing.B, s selector.Selector, n int) func() {
	var nodes []selector.Node
	for i := range n {
		address := fmt.Sprintf("10.0.%d.%d:80", i/256, i%256)
		weight := map[string]string{"weight": strconv.Itoa(1 + i%5)}
		nodes = append(nodes, selector.NewNode("http", address, &registry.ServiceInstance{ID: address, Metadata: weight}))
	}
	s.Apply(nodes)
	ctx := context.Background()
	return func() {
		_, done, _ := s.Select(ctx)
		done(ctx, selector.DoneInfo{})
	}
}

// An impl is an implementation to compare. make returns a function that picks one of n backends.
type impl struct {
	name string
	make func(b *testing.B, n int) func()
}

func run(b *testing.B, impls []impl) {
	for _, n := range sizes {
		for _, i := range impls {
			b.Run(fmt.Sprintf("backends=%d/impl=%s", n, i.name), func(b *testing.B) {
				call := i.make(b, n)
				b.ReportAllocs()
				for b.Loop() {
					call()
				}
			})
		}
	}
}

// BenchmarkDefault measures the default policy, LatencyAware. Like p2c of kratos and p2c_ewma of
// go-zero, it compares the latencies and the calls in flight of random backends. It draws four of
// them, and the peers draw two.
func BenchmarkDefault(b *testing.B) {
	run(b, append([]impl{
		{"parley", func(b *testing.B, n int) func() { return parley(b, nil, n) }},
		{"kratos", func(b *testing.B, n int) func() { return kratos(b, kratosp2c.New(), n) }},
	}, goZero()...))
}

// BenchmarkRoundRobin has no peer that does the same work. Parley records the outcome of each call,
// so that it can eject a backend that fails, while the picker of gRPC only increments a counter.
func BenchmarkRoundRobin(b *testing.B) {
	run(b, []impl{
		{"parley", func(b *testing.B, n int) func() { return parley(b, lb.RoundRobin{}, n) }},
		{"grpc/without=outcomes", grpcRoundRobin},
	})
}

// BenchmarkRoundRobinPick only picks, and reports no outcome. Parley still counts the call as in flight,
// so that Drain and Idle can wait for it. That makes two atomic additions, where gRPC has one. The round
// robin of gRPC has no setting for such a count.
func BenchmarkRoundRobinPick(b *testing.B) {
	run(b, []impl{
		{"parley", func(b *testing.B, n int) func() {
			balancer := newBalancer(b, lb.RoundRobin{}, n)
			return func() { _, _ = balancer.Pick(lb.Request{}) }
		}},
		{"grpc/without=a count of calls in flight", grpcRoundRobin},
	})
}

func grpcRoundRobin(b *testing.B, n int) func() {
	return grpcCall(grpcPicker(b, "round_robin", "{}", n))
}

func BenchmarkPowerOfTwo(b *testing.B) {
	run(b, []impl{
		{"parley", func(b *testing.B, n int) func() { return parley(b, lb.PowerOfTwo{}, n) }},
		{"grpc", func(b *testing.B, n int) func() {
			return grpcCall(grpcPicker(b, "least_request_experimental", `{"choiceCount":2}`, n))
		}},
	})
}

func BenchmarkWeighted(b *testing.B) {
	run(b, []impl{
		{"parley", func(b *testing.B, n int) func() { return parley(b, lb.Weighted{}, n) }},
		{"grpc", grpcWeighted},
		{"kratos", func(b *testing.B, n int) func() { return kratos(b, kratoswrr.New(), n) }},
	})
}

// BenchmarkConsistentHash picks by one of 1,024 keys.
func BenchmarkConsistentHash(b *testing.B) {
	run(b, []impl{{"parley", func(b *testing.B, n int) func() { return parleyWithKeys(b, lb.ConsistentHash{}, n) }}})
}

func BenchmarkMaglev(b *testing.B) {
	run(b, []impl{{"parley", func(b *testing.B, n int) func() { return parleyWithKeys(b, lb.Maglev{}, n) }}})
}
