package workload

import (
	"context"
	"errors"
	"strings"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/mem"
)

// counterName is long, so that a few updates fill a file.
var counterName = strings.Repeat("n", 200)

// A replicateDriver increments a counter in each step. Its node has no peer that could repair a loss.
type replicateDriver struct {
	store *replicate.Store[*crdt.GCounter]
}

func (d *replicateDriver) open(dir string, opened *closers) error {
	log, err := openWAL(dir, wal.Config{SegmentSize: 4 << 10}, opened)
	if err != nil {
		return err
	}
	endpoint, err := mem.NewNetwork().Join("a")
	if err != nil {
		return err
	}
	opened.add(endpoint)
	d.store, err = replicate.Start(crdt.NewGCounter, replicate.Config{
		Transport:    endpoint,
		Service:      "power",
		Peers:        []string{"a"},
		Storage:      log,
		HistoryBytes: 2 << 10,
	})
	if err != nil {
		return err
	}
	opened.add(d.store)
	return nil
}

func (d *replicateDriver) check(ctx context.Context, report Report) error {
	count := 0
	err := d.store.View(ctx, counterName, func(c *crdt.GCounter) { count = int(c.Value()) })
	if err != nil && !errors.Is(err, replicate.ErrNotFound) {
		return err
	}
	report("updates", count)
	return nil
}

func (d *replicateDriver) step(ctx context.Context, report Report) error {
	if err := d.store.Update(ctx, counterName, func(c *crdt.GCounter) { c.Add(1) }); err != nil {
		return err
	}
	return d.check(ctx, report)
}
