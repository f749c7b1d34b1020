package main

import (
	"context"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport"
)

// parley sends the messages of the simulator, so it has no connections.
var parley = impl{"parley", func(node *meter, seed string, observe func(string, bool)) {
	startGossip(node.Context(), node, seed, observe)
}}

// startGossip runs a member until ctx ends.
func startGossip(ctx context.Context, t transport.Transport, seed string, observe func(string, bool)) {
	cluster, err := gossip.Start(gossip.Config{Transport: t, Seeds: []string{seed}})
	if err != nil {
		panic(err)
	}
	context.AfterFunc(ctx, func() { _ = cluster.Close() })
	go func() {
		for e := range cluster.Events(ctx) {
			if e.Kind == gossip.Joined || e.Kind == gossip.Failed {
				observe(e.Member.Name, e.Kind == gossip.Joined)
			}
		}
	}()
}
