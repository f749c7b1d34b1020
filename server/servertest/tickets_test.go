package servertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
)

// This file has the handlers of the service that sells tickets.

// A variant is one way to write the service.
type variant struct {
	bug       bug
	encoding  string        // of snapshots: "gob", "binary", or empty for JSON
	holdsLock bool          // from Snapshot until the snapshot is written
	slowness  time.Duration // of writing and restoring a snapshot
	onlyKeys  bool          // the test sets neither Do nor Check
}

// An office is the service on one node.
type office struct {
	*tickets
	server   *server.Server
	answered sync.Map // for the bug localKeys
	cache    sync.Map // for the bug staleCache
}

func (v variant) start(config server.Config) (servertest.Node, error) {
	state := &tickets{variant: v, node: config.Name, tables: newTables()}
	node, err := startWith(config, state)
	if err != nil {
		return node, err
	}
	o := &office{tickets: state, server: node.Server}
	node.Server.Go(func(ctx context.Context) error { return o.server.Leases.Every(ctx, "report", 4*time.Second, o.report) })
	node.Write, node.Read = o.write, o.read
	if !v.onlyKeys {
		node.Do, node.Check = o.do, o.audit
	}
	return node, nil
}

func (o *office) propose(ctx context.Context, command order) error {
	data, err := json.Marshal(command)
	if err == nil {
		_, err = o.server.Propose(ctx, data)
	}
	return err
}

func (o *office) report(ctx context.Context, _ time.Time, token lease.Token) error {
	_ = o.propose(ctx, order{Op: "report", Token: int64(token)}) // the next slot tries again
	return ctx.Err()
}

func (o *office) write(ctx context.Context, key string) error {
	defer o.cache.Delete(key)
	note := order{Op: "note", Key: key}
	if o.bug == retriesTimeout {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		if err := o.propose(attempt, note); !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
	switch err := o.propose(ctx, note); {
	case o.bug == errorMeansNo && err != nil:
		return errors.Join(raft.ErrDropped, err)
	case o.bug == retriesUncertain && errors.Is(err, raft.ErrUncertain):
		return o.propose(ctx, note)
	case o.bug == uncertainMeansYes && errors.Is(err, raft.ErrUncertain):
		return nil
	default:
		return err
	}
}

func (o *office) read(ctx context.Context, key string) (bool, error) {
	if found, ok := o.cache.Load(key); ok {
		return found.(bool), nil
	}
	if o.bug == leaderReadsLocally && o.server.Node.Status().Role == raft.Leader {
		return o.get("notes", key) == 1, nil
	}
	err := o.server.Node.Barrier(ctx)
	found := o.get("notes", key) == 1
	if err == nil && o.bug == staleCache {
		o.cache.Store(key, found)
	}
	return found, err
}

func (o *office) do(ctx context.Context, r *rand.Rand) error {
	command := order{
		Op:       []string{"hold", "expire", "sell", "refund"}[r.IntN(4)],
		Customer: fmt.Sprint("customer", r.IntN(customers)), Seats: 1 + r.Int64N(3), Time: time.Now().UnixMilli(),
	}
	if command.Op == "sell" {
		command.Key = fmt.Sprintf("%x", r.Uint32())
		if o.answersAlone(ctx, command) {
			return nil
		}
	}
	if o.bug == changesOutsideApply && command.Op == "hold" {
		o.mu.Lock()
		if until, held := o.tables["until"][command.Customer]; held {
			o.tables["until"][command.Customer] = until + 1
		}
		o.mu.Unlock()
	}
	_ = o.propose(ctx, command) // requests fail under faults
	return nil
}

// answersAlone reports whether the handler answers a sale without a command.
func (o *office) answersAlone(ctx context.Context, sale order) bool {
	switch o.bug {
	case localKeys:
		_, repeated := o.answered.LoadOrStore(sale.Key, true)
		return repeated
	case checksBeforePropose:
		return o.server.Node.Barrier(ctx) != nil || o.get("counters", "free") < sale.Seats
	}
	return false
}
