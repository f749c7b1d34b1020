package main

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
)

const (
	shardCount   = 1024 // must never change once the database has rooms
	listInterval = 250 * time.Millisecond

	service     = "rooms"
	nodePrefix  = service + "/node/"
	shardPrefix = service + "/shard/"
)

func shardOf(name string) int  { return int(ring.Hash(name) % shardCount) }
func shardLease(id int) string { return shardPrefix + strconv.Itoa(id) }

// A node owns some shards, and forwards requests to the owners of the others.
type node struct {
	transport transport.Transport
	db        database
	log       *slog.Logger
	logLimit  *ratelimit.Limiter // for the errors of shards, because one cause can fail all of them
	owners    *ring.Ring

	mu     sync.Mutex
	shards [shardCount]*shard
}

func newNode(t transport.Transport, db database, log *slog.Logger) (*node, error) {
	owners, err := ring.New(ring.Config{})
	if err != nil {
		return nil, err
	}
	logLimit, err := ratelimit.New(ratelimit.Per(1, time.Second), 10)
	if err != nil {
		return nil, err
	}
	return &node{transport: t, db: db, log: log, logLimit: logLimit, owners: owners}, nil
}

// run owns shards until ctx ends, and then hands them over. Cancel ctx when the calls of do have
// returned, and close the transport when run has returned.
func (n *node) run(ctx context.Context, voters ...string) error {
	leases, err := lease.Connect(n.transport, voters...)
	if err != nil {
		return err
	}
	defer func() { _ = leases.Close() }()
	return n.runWith(ctx, leases)
}

// runWith is run for a caller that also needs the leases, for example for a status page.
func (n *node) runWith(ctx context.Context, leases *lease.Leases) error {
	stopServing := serveJSON(n.transport, service, n.serve)
	defer stopServing()

	// A node is in the ring while it holds a lease of its own. With a ring from gossip, a node that
	// cannot reach the voters would keep its shards without serving them.
	var keepers sync.WaitGroup
	err := leases.Lead(ctx, nodePrefix+n.transport.Local(), func(ctx context.Context, _ lease.Token) error {
		defer n.owners.Remove(n.transport.Local())
		err := n.followRing(ctx, leases, &keepers)
		if cause := context.Cause(ctx); errors.Is(cause, lease.ErrLost) {
			n.log.Warn("this node has lost its shards", "error", cause)
		}
		return err
	})
	keepers.Wait() // after Lead, so that one slow save does not delay the other shards
	if ctx.Err() == nil {
		return err
	}
	// Refuse calls until the other nodes have the new ring. They cannot retry a call that breaks off.
	time.Sleep(2 * listInterval)
	return nil
}

// checkReady fails while this node is not in its own ring, which it then cannot keep up to date.
// It does not ask the database, because a node can forward requests without it.
func (n *node) checkReady(context.Context) error {
	for member := range n.owners.Nodes() {
		if member.Name == n.transport.Local() {
			return nil
		}
	}
	return errors.New("this node has no lease from the voters")
}

// followRing runs keep for each shard that the ring assigns to this node.
func (n *node) followRing(ctx context.Context, leases *lease.Leases, keepers *sync.WaitGroup) error {
	var stops [shardCount]context.CancelFunc
	for ; ctx.Err() == nil; sleep(ctx, listInterval) {
		if err := n.updateRing(ctx, leases); err != nil {
			return err
		}
		for id, stop := range stops {
			owner, _ := n.owners.Owner(shardLease(id))
			switch mine := owner == n.transport.Local(); {
			case mine && stop == nil:
				assigned, stop := context.WithCancel(ctx)
				stops[id] = stop
				keepers.Go(func() { n.keep(assigned, leases, id) })
			case !mine && stop != nil:
				stop()
				stops[id] = nil
			}
		}
	}
	return ctx.Err()
}

func (n *node) updateRing(ctx context.Context, leases *lease.Leases) error {
	members, err := leases.List(ctx, nodePrefix)
	if err != nil {
		return err
	}
	var nodes []ring.Node
	for _, member := range members {
		nodes = append(nodes, ring.Node{Name: member.Node})
	}
	return n.owners.Set(nodes...)
}

// keep owns a shard until ctx ends. After an error it takes a new lease, because no other node asks for it.
func (n *node) keep(ctx context.Context, leases *lease.Leases, id int) {
	for ; ctx.Err() == nil; sleep(ctx, time.Second) {
		err := leases.Lead(ctx, shardLease(id), func(ctx context.Context, token lease.Token) error {
			return n.own(ctx, id, token)
		})
		if ctx.Err() == nil && n.logLimit.Allow() {
			n.log.Error("a shard has failed", "shard", id, "error", err)
		}
	}
}

// own loads a shard, and serves it until ctx ends or a save fails.
func (n *node) own(ctx context.Context, id int, token lease.Token) error {
	policy := retry.Policy{
		Attempts:   math.MaxInt,
		MaxElapsed: 10 * time.Second,
		Backoff:    retry.Exponential{Max: 2 * time.Second},
		Retryable:  func(err error) bool { return !errors.Is(err, lease.ErrFenced) },
	}
	s, err := retry.Do(ctx, policy, func(context.Context) (*shard, error) {
		return loadShard(ctx, n.db, id, token)
	})
	if err != nil {
		return err
	}
	n.publish(s)
	defer n.unpublish(s)
	return s.wait()
}

// publish lets requests reach a shard. A slow load or save can outlast its lease, so publish and
// unpublish leave the shard of a later lease in place.
func (n *node) publish(s *shard) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.owned.Err() == nil {
		n.shards[s.id] = s
	}
}

func (n *node) unpublish(s *shard) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.shards[s.id] == s {
		n.shards[s.id] = nil
	}
}

// loaded returns nil if this node does not have the shard.
func (n *node) loaded(id int) *shard {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.shards[id]
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
