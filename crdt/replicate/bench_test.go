package replicate_test

import (
	"fmt"
	"testing"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/transport/mem"
)

// BenchmarkBurst makes 5,000 updates of 1,000 sets on five nodes, and reads all sets on each node.
func BenchmarkBurst(b *testing.B) {
	ctx, peers := b.Context(), []string{"a", "b", "c", "d", "e"}
	var names []string
	for i := range 1000 {
		names = append(names, fmt.Sprint("cart-", i))
	}
	for b.Loop() {
		network := mem.NewNetwork()
		var nodes []*replicate.Store[set]
		var transports []*mem.Transport
		for _, name := range peers {
			t := must(network.Join(name))
			transports = append(transports, t)
			nodes = append(nodes, must(replicate.Start(crdt.NewORSet[string], replicate.Config{Transport: t, Service: "carts", Peers: peers})))
		}
		for _, node := range nodes {
			check(node.Ready(ctx))
		}
		for n, element := range peers {
			for i, name := range names {
				check(nodes[(n+i)%len(nodes)].Update(ctx, name, adding(element)))
			}
		}
		for _, node := range nodes {
			check(node.Wait(ctx, len(nodes)-1))
		}
		for i, node := range nodes {
			for _, name := range names {
				check(node.View(ctx, name, func(set) {}))
			}
			check(node.Close())
			check(transports[i].Close())
		}
	}
}
