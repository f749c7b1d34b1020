package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

// The nodes, besides "store" and "gateway".
var (
	coordinators = []string{"coordinator-1", "coordinator-2", "coordinator-3"}
	workers      = []string{"worker-1", "worker-2", "worker-3", "worker-4"}
	servers      = []string{"server-1", "server-2", "server-3"}
)

// These times are short, so that the demo is short. In production, begin with the defaults.
const (
	leaseTTL      = 2 * time.Second        // how long a killed node keeps a lease or a message
	checkInterval = 100 * time.Millisecond // between the gateway's health checks
	drainTime     = 5 * checkInterval      // until the gateway has seen that a server is not ready
)

// A node is what all processes have in common.
type node struct {
	transport.Transport
	dir    string // has the files of all nodes
	topics pubsub.Broker
	fault  atomic.Value // a string: see injectFault
}

// runNode runs the role that the name begins with.
func runNode(ctx context.Context, name, dir string) error {
	context.AfterFunc(process.WithParent(context.Background()), func() { os.Exit(0) })
	role, _, _ := strings.Cut(name, "-")
	run, ok := map[string]func(context.Context, *node) error{
		"coordinator": runCoordinator, "worker": runWorker, "store": runStore, "server": runServer, "gateway": runGateway,
	}[role]
	if !ok {
		return fmt.Errorf("%q is not the name of a node", name)
	}
	n, err := listen(name, dir)
	if err != nil {
		return err
	}
	defer func() { _ = n.Close() }()
	if err := run(ctx, n); err != nil && ctx.Err() == nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// listen opens a free port. Nodes find each other's addresses in files, which stand in for DNS.
func listen(name, dir string) (*node, error) {
	n := &node{dir: dir}
	resolve := func(peer string) (string, error) { return n.address(peer, "tcp") }
	t, err := tcp.Listen(name, "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: resolve, MaxBackoff: 200 * time.Millisecond})
	if err != nil {
		return nil, err
	}
	n.Transport = t
	serve(n, "fault", func(_ context.Context, fault string) (none, error) {
		n.fault.Store(fault)
		return none{}, nil
	})
	if n.topics, err = pubsub.Connect(t, "store"); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	if err := n.writeFile("pid", fmt.Append(nil, os.Getpid())); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	if err := n.writeFile("tcp", []byte(t.Addr().String())); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return n, nil
}

func (n *node) address(peer, protocol string) (string, error) {
	address, err := os.ReadFile(filepath.Join(n.dir, peer+"."+protocol))
	return string(address), err
}

func (n *node) path(file string) string { return filepath.Join(n.dir, n.Local()+"."+file) }

// writeFile replaces a file in one step, so that a killed node leaves no incomplete file.
func (n *node) writeFile(file string, content []byte) error {
	if err := os.WriteFile(n.path(file+".new"), content, 0o600); err != nil {
		return err
	}
	return os.Rename(n.path(file+".new"), n.path(file))
}

// injectFault makes a request slow, fail or hang, if the demo or the page has asked for that.
func (n *node) injectFault(ctx context.Context) error {
	switch n.fault.Load() {
	case "slow":
		sleep(ctx, 300*time.Millisecond)
	case "fail":
		return errors.New("this node was told to fail")
	case "hang":
		<-ctx.Done()
	}
	return ctx.Err()
}

// sleep waits for d or until ctx ends, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
