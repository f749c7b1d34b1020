package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/parley-go/parley/raft/table"
)

const (
	pollPeriod  = 200 * time.Millisecond
	workTimeout = 30 * time.Second // for one row; work that always takes longer holds up its tenant for good
	retryPause  = 2 * time.Second
)

// A worker does what a row asks for, and deletes the row. After an error, it gets the row again.
type worker[V any] func(context.Context, table.Row[V]) error

// takeTurns works through a table whose keys come from rowKey, until ctx ends. It gives a turn to each
// tenant that has rows. The turns of different tenants run side by side, so one that hangs holds up no other.
//
// It finds the tenants through Local, because each other read takes a round trip. A turn does not read through
// Local, which can still show rows that the last holder of the lease has done.
func takeTurns[V any](ctx context.Context, job string, queue table.Table[V], work worker[V]) error {
	var turns sync.WaitGroup
	defer turns.Wait() // or a turn could outlast the lease
	var inTurn sync.Map
	for ; ctx.Err() == nil; sleep(ctx, pollPeriod) {
		tenants, err := tenantsIn(ctx, queue.Local())
		pauseAfter(ctx, err, job)
		for _, tenant := range tenants {
			_, busy := inTurn.LoadOrStore(tenant, true)
			if busy {
				continue
			}
			turns.Go(func() {
				defer inTurn.Delete(tenant)
				err := takeTurn(ctx, queue, tenant, work)
				pauseAfter(ctx, err, job)
			})
		}
	}
	return ctx.Err()
}

// tenantsIn returns the tenants that have rows. It reads one row of each, however long their backlogs are.
func tenantsIn[V any](ctx context.Context, queue table.Table[V]) ([]string, error) {
	var tenants []string
	after := ""
	for {
		row, err := first(queue.Scan(ctx, "", after))
		if errors.Is(err, table.ErrNotFound) {
			return tenants, nil
		}
		if row.Key == "" { // a row that cannot be decoded has a key, and fails only the turn of its tenant
			return nil, err
		}
		tenant, _, _ := strings.Cut(row.Key, "/")
		tenants = append(tenants, tenant)
		after = prefix(tenant) + "\xff"
	}
}

// takeTurn works on the present rows of a tenant, oldest first. It stops at an error, to keep their order.
func takeTurn[V any](ctx context.Context, queue table.Table[V], tenant string, work worker[V]) error {
	for row, err := range queue.Scan(ctx, prefix(tenant), "") {
		if err != nil {
			return err
		}
		limited, cancel := context.WithTimeout(ctx, workTimeout)
		err = work(limited, row)
		cancel()
		if err != nil {
			return fmt.Errorf("row %s: %w", row.Key, err)
		}
	}
	return nil
}

// pauseAfter logs an error and waits, unless there is none or the job is ending.
func pauseAfter(ctx context.Context, err error, job string) {
	if err != nil && ctx.Err() == nil {
		slog.Warn("background work has failed, and will be tried again", "job", job, "error", err)
		sleep(ctx, retryPause)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
