package keys

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

type (
	cart  = *crdt.ORSet[string]
	carts = *replicate.Store[cart]
)

func add(item string) func(cart) { return func(c cart) { c.Add(item) } }

// withCarts runs a program on one node, and then notes the carts of both nodes.
func withCarts(program func(*run, carts)) func(*run) {
	return func(r *run) {
		var stores []carts
		for _, name := range abc[:2] {
			config := replicate.Config{Transport: r.Join(name), Service: "carts", Peers: abc[:2], Storage: raft.NewMemoryStorage()}
			stores = append(stores, closing(r, must(replicate.Start(crdt.NewORSet[string], config))))
		}
		for _, store := range stores {
			check(store.Ready(r.ctx))
		}
		check(stores[0].Update(r.ctx, "cart2", add("milk")))
		program(r, stores[0])
		r.reuse()
		time.Sleep(time.Minute)
		for _, store := range stores {
			for _, name := range []string{"cart1", "cart2"} {
				r.Note(name, store.View(r.ctx, name, func(c cart) { r.Note(slices.Sorted(c.All())) }))
			}
		}
	}
}

func TestReplicatedValues(t *testing.T) {
	programs{
		"Update,new and known name": withCarts(func(r *run, s carts) {
			for _, item := range []string{"tea", "rice"} {
				check(s.Update(r.ctx, r.Text("cart1"), add(item)))
				r.reuse()
			}
		}),
		"Update,element": withCarts(func(r *run, s carts) { check(s.Update(r.ctx, "cart1", add(r.Text("item1")))) }),
		"Update,another call waits for its turn": withCarts(func(r *run, s carts) {
			check(s.Update(r.ctx, r.Text("cart1"), func(c cart) {
				c.Add("tea")
				go s.Update(r.ctx, "cart1", func(c cart) {
					time.Sleep(time.Second)
					c.Add("rice")
				})
				r.Wait()
			}))
		}),
		"View": withCarts(func(r *run, s carts) {
			check(s.Update(r.ctx, "cart1", add("tea")))
			check(s.View(r.ctx, r.Text("cart1"), func(cart) {}))
		}),
		"Delete": withCarts(func(r *run, s carts) {
			check(s.Update(r.ctx, "cart1", add("tea")))
			check(s.Delete(r.ctx, r.Text("cart1")))
		}),
	}.check(t)
}

func TestGossip(t *testing.T) {
	programs{
		"Set,new and known key": func(r *run) {
			cluster := closing(r, must(gossip.Start(gossip.Config{Transport: r.Join("a"), Cluster: "c"})))
			for _, value := range []string{"epoch1", "epoch11"} {
				check(cluster.Set(r.Text("shard1"), r.Text(value)))
				r.reuse()
				for member := range cluster.Members() {
					r.Note(member.Value("shard1"))
				}
			}
		},
	}.check(t)
}

func TestTransport(t *testing.T) {
	programs{
		"metadata of a finished call": func(r *run) {
			r.Join("b").Serve("mail", func(context.Context, string, []byte) ([]byte, error) { return nil, nil })
			from := r.Join("a")
			must(from.Call(transport.WithMetadata(r.ctx, transport.Metadata{"tenant": r.Text("user1")}), "b", "mail", nil))
			r.reuse()
		},
	}.check(t)
}
