package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport/tcp"
)

// serve runs one node until ctx ends.
func serve(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error {
	c, err := parseServeFlags(args, stderr)
	if err != nil {
		return err
	}
	if c.exitWithStdin {
		ctx = process.UntilEOF(ctx, stdin)
	}
	log := slog.New(slog.NewTextHandler(stderr, nil))
	if err := checkDataMode(c.dir, c.mode, log); err != nil {
		return err
	}

	operators, err := c.listenAdmin(log)
	if err != nil {
		return err
	}
	defer operators.close()
	clients, err := net.Listen("tcp", c.listen)
	if err != nil {
		return err
	}
	seeds := map[string]string{}
	for _, seed := range c.seeds {
		seeds[seed.name] = seed.address
	}
	addresses := gossip.NewAddresses(seeds)
	transport, err := c.startTransport(addresses, log)
	if err != nil {
		return errors.Join(err, clients.Close())
	}
	config := c.nodeConfig(transport, log)
	config.gossip = gossip.Config{Seeds: c.seeds.names(), Addresses: addresses, Address: c.address, Cluster: c.cluster(), Interval: c.keepAlive / 2}
	node, err := startNode(transport, clients, config)
	if err != nil {
		return errors.Join(err, clients.Close(), transport.Close())
	}
	if err := operators.start(node, transport, log); err != nil {
		return errors.Join(err, node.close(), transport.Close())
	}
	log.Info("node started", "node", c.name, "mode", c.mode, "clients", clients.Addr(), "nodes", c.address, "tls", !c.insecure)
	<-ctx.Done()
	log.Info("node stops", "node", c.name)
	operators.handler.Drain("the node is stopping")
	node.server.shutdown()
	operators.close()
	return errors.Join(node.close(), transport.Close())
}

// cluster returns the name of the cluster, which keeps nodes of different modes apart.
func (c serveConfig) cluster() string { return "kv " + c.mode }

// startTransport starts the transport for messages between the nodes.
func (c serveConfig) startTransport(addresses *gossip.Addresses, log *slog.Logger) (*tcp.Transport, error) {
	timeout := max(c.keepAlive, time.Second)
	config := tcp.Config{
		Cluster:          c.cluster(),
		Plaintext:        c.insecure,
		Logger:           log,
		KeepAlive:        c.keepAlive,
		DialTimeout:      timeout,
		HandshakeTimeout: timeout,
		MaxBackoff:       timeout,
		Resolve: func(name string) (string, error) {
			if address := c.peers.address(name); address != "" {
				return address, nil
			}
			return addresses.Resolve(name)
		},
	}
	if !c.insecure {
		var err error
		if config.TLS, err = loadTLS(c.certs, log); err != nil {
			return nil, err
		}
	}
	return tcp.Listen(c.name, c.address, config)
}

func (c serveConfig) nodeConfig(t *tcp.Transport, log *slog.Logger) nodeConfig {
	server := defaultServerConfig()
	server.maxClients, server.commandTimeout, server.drainTimeout = c.clients, c.timeout, c.drain
	n := nodeConfig{nodes: c.nodes, replicas: c.replicas, server: server, network: func() []field { return networkInfo(t) }, log: log}
	n.dir, n.engine, n.restored, n.debug = c.dir, c.engine, c.restored, c.debug
	if c.mode == modeCP {
		n.raft = &c.raft
		n.raft.dir = c.dir
		n.raft.leases = c.reads == readsLease
	}
	return n
}

// networkInfo returns the fields of INFO about the connections to other nodes.
func networkInfo(t *tcp.Transport) []field {
	var up []string
	var failures, sent, received uint64
	for _, peer := range t.Stats().Peers {
		if peer.Up {
			up = append(up, peer.Name)
		}
		failures += peer.DialFailures
		sent += peer.BytesSent
		received += peer.BytesReceived
	}
	return []field{
		{"peers_up", strings.Join(up, ",")},
		{"dial_failures", failures},
		{"bytes_sent", sent},
		{"bytes_received", received},
	}
}
