//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/transport/tcp"
)

type set = *crdt.ORSet[string]

type parleyNode struct {
	transport *tcp.Transport
	store     *replicate.Store[set]
}

func startParley() (nodes []node) {
	transports := map[string]*tcp.Transport{}
	resolve := func(name string) (string, error) { return transports[name].Addr().String(), nil }
	var names []string
	for i := range nodeCount {
		name := fmt.Sprint("node-", i)
		names = append(names, name)
		transports[name] = must(tcp.Listen(name, "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: resolve}))
	}
	for _, t := range transports {
		store := must(replicate.Start(crdt.NewORSet[string], replicate.Config{Transport: t, Service: "carts", Peers: names}))
		nodes = append(nodes, parleyNode{t, store})
	}
	for _, n := range nodes {
		check(n.(parleyNode).store.Ready(context.Background()))
	}
	return nodes
}

func (n parleyNode) add(name, element string) {
	check(n.store.Update(context.Background(), name, func(s set) { s.Add(element) }))
}

func (n parleyNode) size(name string) (size int) {
	if err := n.store.View(context.Background(), name, func(s set) { size = s.Len() }); !errors.Is(err, replicate.ErrNotFound) {
		check(err)
	}
	return size
}

func (n parleyNode) close() {
	_ = n.store.Close() // the last node has no peer that could confirm its updates
	check(n.transport.Close())
}
