package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport"
)

// A node is one member of the cluster: a store for its part of the data, and a server for
// clients.
type node struct {
	gossip  *gossip.Cluster // finds the other nodes and their addresses
	store   clusterStore
	server  *server
	started time.Time
	config  nodeConfig
}

type nodeConfig struct {
	nodes    []string      // the names of the first nodes that store data
	gossip   gossip.Config // without Transport and Logger
	replicas int           // -mode ap: how many nodes store each key
	dir      string        // -mode ap: for the data; "" keeps it in memory
	engine   string        // -mode ap: of dir; "" for the one that dir has, or the default
	restored bool          // -mode ap: the data is from a backup
	raft     *raftConfig   // -mode cp; nil in -mode ap
	server   serverConfig
	network  func() []field // for INFO
	debug    bool           // allows the command CUT
	log      *slog.Logger
}

// replicaCount returns how many nodes store each key in -mode ap.
func (c nodeConfig) replicaCount() int {
	if len(c.nodes) == 0 {
		return c.replicas
	}
	return min(c.replicas, len(c.nodes))
}

// A clusterStore is a quorumStore or a raftStore.
type clusterStore interface {
	store
	waitReady(ctx context.Context) error // until the node has copied all data that it needs
	info() []section
	adminPart() admin.Part
	close() error
}

// startNode starts a node that talks to the other nodes through t, and to clients through
// l. The node closes l. The caller must close t after the node.
func startNode(t transport.Transport, l net.Listener, c nodeConfig) (*node, error) {
	n := &node{server: newServer(c.server), started: time.Now(), config: c}
	network := &cuttableTransport{Transport: t}
	if c.debug {
		t = network
	}
	c.gossip.Transport, c.gossip.Logger = t, c.log
	if c.raft == nil {
		c.gossip.Values = map[string]string{replicasKey: strconv.Itoa(c.replicaCount())}
	}
	var err error
	if n.gossip, err = gossip.Start(c.gossip); err != nil {
		return nil, err
	}
	if c.raft != nil {
		n.store, err = startRaftStore(t, c.nodes, *c.raft, c.log)
	} else {
		n.store, err = startQuorumStore(t, n.gossip, c)
	}
	if err != nil {
		return nil, errors.Join(err, n.gossip.Close())
	}
	commands := newCommands(n.store, n.info)
	if c.debug {
		commands.byName["cut"] = command{maxArgs: unlimited, run: network.cut}
	}
	n.server.start(l, commands)
	return n, nil
}

func (n *node) close() error {
	n.server.close()
	return errors.Join(n.store.close(), n.gossip.Close())
}

// aliveNodes returns the names of the nodes that gossip has found and that have not failed.
func aliveNodes(cluster *gossip.Cluster) (names []string) {
	for member := range cluster.Members() {
		names = append(names, member.Name)
	}
	return names
}
