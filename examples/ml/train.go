package main

import (
	"context"
	"slices"
	"time"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/retry"
)

const checkpointInterval = 20 // in steps

// A task asks a worker for the gradient of one shard. Workers keep nothing between tasks, so any
// worker can do any task.
type task struct {
	Weights weights
	Samples [][]byte
}

func runWorker(ctx context.Context, n *node) error {
	serve(n, "gradient", func(ctx context.Context, t task) (gradient, error) {
		if err := n.injectFault(ctx); err != nil {
			return gradient{}, err
		}
		return t.Weights.gradient(t.Samples), nil
	})
	<-ctx.Done()
	return nil
}

// runCoordinator stores the leases together with the other coordinators. The one that has the lease
// does the training jobs. If it is killed, its successor gets the unfinished job again.
func runCoordinator(ctx context.Context, n *node) error {
	log, err := wal.Open(n.path("leases"), wal.Config{})
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	host, err := raft.NewHost(raft.HostConfig{Transport: n.Transport})
	if err != nil {
		return err
	}
	defer func() { _ = host.Close() }()
	leases, err := lease.Start(host, lease.Config{Storage: log, Voters: coordinators, TTL: leaseTTL})
	if err != nil {
		return err
	}
	defer func() { _ = leases.Close() }()
	return leases.Lead(ctx, "coordinator", func(ctx context.Context, token lease.Token) error {
		return consume(ctx, n, "jobs", "coordinators", func(ctx context.Context, steps int) error {
			return train(ctx, n, token, steps)
		})
	})
}

// train continues from the last checkpoint until the model has had the given number of steps.
func train(ctx context.Context, n *node, token lease.Token, steps int) error {
	c, err := call[checkpoint](ctx, n, "store", "load", none{})
	if err != nil {
		return err
	}
	c.Leader = lease.Leader{Node: n.Local(), Token: token}
	for len(c.Steps) < steps {
		if err := trainStep(ctx, n, &c); err != nil {
			return err
		}
		if len(c.Steps)%checkpointInterval == 0 || len(c.Steps) == steps {
			if _, err := call[none](ctx, n, "store", "save", c); err != nil {
				return err
			}
		}
	}
	return nil
}

// trainStep gives each worker a shard, and updates the weights with the first three gradients.
func trainStep(ctx context.Context, n *node, c *checkpoint) error {
	batch, w := c.nextBatch(), c.Weights
	policy := retry.Policy{Attempts: len(workers), Backoff: retry.Constant(0), AttemptTimeout: 5 * time.Second}
	answers, err := quorum.Gather(ctx, workers, shards-1, func(ctx context.Context, owner string) (gradient, error) {
		shard, attempt := slices.Index(workers, owner), 0
		return retry.Do(ctx, policy, func(ctx context.Context) (gradient, error) {
			worker := workers[(shard+attempt)%len(workers)] // if a worker fails, the next one gets its shard
			attempt++
			return call[gradient](ctx, n, worker, "gradient", task{w, batch[shard]})
		})
	})
	if err != nil {
		return err
	}
	gradients := map[int]gradient{}
	for _, answer := range answers {
		gradients[slices.Index(workers, answer.Node)] = answer.Value
	}
	c.update(gradients)
	return nil
}
