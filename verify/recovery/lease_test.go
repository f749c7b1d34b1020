package recovery

import (
	"context"
	"fmt"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
)

type leaseCall func(*lease.Leases) call

func startLeases(n *node) *lease.Leases {
	host := closeAtStop(n, must(raft.NewHost(raft.HostConfig{Transport: n.listen()})))
	l := closeAtStop(n, must(lease.Start(host, lease.Config{Storage: n.openWAL(), Voters: voters, Logger: quiet})))
	n.groups = append(n.groups, l.Node())
	return l
}

func leaseMember(n *node) call {
	startLeases(n)
	return nil
}

func onLeaseMember(newCall leaseCall) program {
	return func(n *node) call { return newCall(startLeases(n)) }
}

func connectLeases(n *node) *lease.Leases {
	return closeAtStop(n, must(lease.Connect(n.listen(), voters...)))
}

func onLeaseClient(newCall leaseCall) program {
	return func(n *node) call { return newCall(connectLeases(n)) }
}

func release(held *lease.Lease, err error) error {
	if err == nil {
		held.Release()
	}
	return err
}

func acquire(name keyFunc) leaseCall {
	return func(l *lease.Leases) call {
		return func(ctx context.Context, number int) error {
			deadline, ok := ctx.Deadline()
			if !ok {
				return release(l.Acquire(ctx, name(number)))
			}
			return release(l.AcquireWithin(context.Background(), name(number), time.Until(deadline)))
		}
	}
}

func tryAcquire(l *lease.Leases) call {
	return func(ctx context.Context, number int) error { return release(l.TryAcquire(ctx, manyKeys(number))) }
}

func lead(l *lease.Leases) call {
	return func(ctx context.Context, number int) error {
		return l.Lead(ctx, manyKeys(number), func(context.Context, lease.Token) error { return nil })
	}
}

// leaders waits for the first result of a loop.
func leaders(l *lease.Leases) call {
	return func(ctx context.Context, number int) error {
		for range l.Leaders(ctx, manyKeys(number)) {
			return nil
		}
		return fmt.Errorf("the loop has ended without a result: %w", ctx.Err())
	}
}

func listLeases(l *lease.Leases) call {
	return func(ctx context.Context, _ int) error { return errorOf(l.List(ctx, "")) }
}

// revoke names a holder that does not have the lease, because a real one may take a third of the TTL.
func revoke(l *lease.Leases) call {
	return func(ctx context.Context, number int) error { return errorOf(l.Revoke(ctx, manyKeys(number), 1)) }
}

func once(l *lease.Leases) call {
	job := func(context.Context, time.Time, lease.Token) error { return nil }
	return func(ctx context.Context, number int) error {
		return errorOf(l.Once(ctx, manyKeys(number), time.Now().Add(-time.Minute), job))
	}
}
