package replicate_test

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/vclock"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func Example() {
	ctx, network := context.Background(), mem.NewNetwork()
	nodes := map[string]*replicate.Store[*crdt.GCounter]{}
	for _, name := range []string{"a", "b"} {
		t := must(network.Join(name)) // between machines: tcp.Listen
		defer t.Close()
		nodes[name] = must(replicate.Start(crdt.NewGCounter, replicate.Config{
			Transport: t, Service: "views", Peers: []string{"a", "b"},
			Storage: raft.NewMemoryStorage(), // on disk: wal.Open
		}))
		defer nodes[name].Close()
	}
	for _, views := range nodes {
		check(views.Ready(ctx))
		check(views.Update(ctx, "/home", func(n *crdt.GCounter) { n.Add(1) }))
		check(views.Wait(ctx, 1))
	}
	check(nodes["a"].View(ctx, "/home", func(n *crdt.GCounter) { fmt.Println(n.Value(), "views") }))

	behind := slices.ContainsFunc(nodes["a"].Status().Peers, func(p replicate.PeerStatus) bool { return p.CaughtUp.IsZero() })
	fmt.Println("values:", nodes["a"].Stats().Values, "behind a peer:", behind)
	// Output:
	// 2 views
	// values: 1 behind a peer: false
}

// Feature flags: any node sets a flag, and the latest write wins. The peers come from gossip.
func Example_featureFlags() {
	type Rollout struct {
		Percent int
		Regions []string
	}
	type flag = *crdt.LWWRegister[Rollout]
	ctx, network, clock := context.Background(), mem.NewNetwork(), vclock.NewHybrid(vclock.HybridConfig{})
	nodes := map[string]*replicate.Store[flag]{}
	for _, name := range []string{"a", "b"} {
		t := must(network.Join(name))
		defer t.Close()
		flags := must(replicate.Start(crdt.NewLWWRegister[Rollout], replicate.Config{Transport: t, Service: "flags"}))
		defer flags.Close()
		cluster := must(gossip.Start(gossip.Config{Transport: t, Seeds: []string{"a"}}))
		defer cluster.Close()
		go func() {
			for range cluster.Events(ctx) {
				var names []string
				for member := range cluster.Members() {
					names = append(names, member.Name)
				}
				if flags.SetPeers(names) != nil {
					return
				}
			}
		}()
		nodes[name] = flags
	}

	check(nodes["a"].Ready(ctx))
	check(nodes["a"].Update(ctx, "new-checkout", func(f flag) {
		f.Set(clock.Now(), Rollout{Percent: 10, Regions: []string{"eu"}})
	}))
	for name := range nodes["b"].Changes(ctx) {
		err := nodes["b"].View(ctx, name, func(f flag) {
			rollout, _ := f.Get()
			fmt.Println(name, rollout)
		})
		if errors.Is(err, replicate.ErrNotFound) {
			fmt.Println(name, "was deleted")
			break
		}
		check(err)
		check(nodes["a"].Delete(ctx, name))
	}
	// Output:
	// new-checkout {10 [eu]}
	// new-checkout was deleted
}

// Presence: each node has a set of its users, which is shown while gossip lists the node. Nothing is
// deleted when a node fails, so its users are back after a false alarm.
func Example_presence() {
	type users = *crdt.ORSet[string]
	ctx, network := context.Background(), mem.NewNetwork()
	nodes, clusters := map[string]*replicate.Store[users]{}, map[string]*gossip.Cluster{}
	for _, name := range []string{"a", "b"} {
		t := must(network.Join(name))
		defer t.Close()
		presence := must(replicate.Start(crdt.NewORSet[string], replicate.Config{Transport: t, Service: "presence"}))
		defer presence.Close()
		cluster := must(gossip.Start(gossip.Config{Transport: t, Seeds: []string{"a"}}))
		defer cluster.Close()
		go func() {
			for range cluster.Events(ctx) {
				var names []string
				for member := range cluster.Members() {
					names = append(names, member.Name)
				}
				if presence.SetPeers(names) != nil {
					return
				}
			}
		}()
		nodes[name], clusters[name] = presence, cluster
	}
	for name, user := range map[string]string{"a": "ann", "b": "ben"} {
		check(nodes[name].Ready(ctx))
		check(nodes[name].Delete(ctx, name)) // the users from before a restart
		check(nodes[name].Update(ctx, name, func(s users) { s.Add(user) }))
		check(nodes[name].Wait(ctx, 1))
	}

	online := func() (all []string) {
		for member := range clusters["a"].Members() {
			err := nodes["a"].View(ctx, member.Name, func(s users) { all = slices.AppendSeq(all, s.All()) })
			if !errors.Is(err, replicate.ErrNotFound) {
				check(err)
			}
		}
		slices.Sort(all)
		return all
	}
	fmt.Println(online())
	check(clusters["b"].Leave(ctx))
	for range clusters["a"].Events(ctx) {
		if len(online()) == 1 {
			break
		}
	}
	fmt.Println(online())
	// Output:
	// [ann ben]
	// [ann]
}
