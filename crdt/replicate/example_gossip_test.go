package replicate_test

import (
	"context"
	"fmt"
	"sync"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// The peers follow gossip. The Store starts with an empty list, so it is not ready before gossip is.
// Set MinMembers above the number of nodes that can start without data at the same time, so that a list
// of that length has a node with the data. The cost is that a node becomes ready only while that many run.
func ExampleStore_SetPeers() {
	const minMembers = 2
	ctx, network := context.Background(), mem.NewNetwork()
	var nodes []*replicate.Store[*crdt.GCounter]
	for _, name := range []string{"a", "b"} {
		t := must(network.Join(name))
		defer t.Close()
		cluster := must(gossip.Start(gossip.Config{Transport: t, Seeds: []string{"a", "b"}, MinMembers: minMembers}))
		defer cluster.Close()
		defer cluster.Leave(context.Background()) // otherwise the others see a crash

		views := must(replicate.Start(crdt.NewGCounter, replicate.Config{
			Transport: t, Service: "views", StrictReady: true,
			Storage: raft.NewMemoryStorage(), // on disk: wal.Open
		}))
		defer views.Close()
		go followGossip(ctx, views, cluster, minMembers)
		nodes = append(nodes, views)
	}
	for _, views := range nodes {
		check(countPage(ctx, views, "/home")) // a request, which waits for Ready
		check(views.Wait(ctx, 1))
	}
	for _, views := range nodes {
		check(views.View(ctx, "/home", func(n *crdt.GCounter) { fmt.Println(n.Value(), "views") }))
	}
	// Output:
	// 2 views
	// 2 views
}

// followGossip makes the members the peers of the Store. Until the Store is ready, it skips lists
// with fewer than minMembers, because new nodes that are cut off together list only each other.
func followGossip[S crdt.State[S]](ctx context.Context, store *replicate.Store[S], cluster *gossip.Cluster, minMembers int) {
	follow := func(ctx context.Context, atLeast int) {
		for members := range cluster.Views(ctx, "") {
			if len(members) < atLeast {
				continue
			}
			if store.SetPeers(namesOf(members)) != nil {
				return
			}
		}
	}
	untilReady, stop := context.WithCancel(ctx)
	var starting sync.WaitGroup
	starting.Go(func() { follow(untilReady, minMembers) })
	err := store.Ready(ctx)
	stop()
	starting.Wait()
	if err == nil {
		follow(ctx, 0)
	}
}

func namesOf(members []gossip.Member) (names []string) {
	for _, member := range members {
		names = append(names, member.Name)
	}
	return names
}
