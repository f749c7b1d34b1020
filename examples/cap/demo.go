package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

const (
	timeout    = 5 * time.Second  // of each call of a client
	settleTime = 10 * time.Second // enough for an election, and for the nodes to repair each other
)

// A store is one row of the table.
type store struct {
	name      string
	start     func(t transport.Transport) (node, error)
	available bool // whether the store promises to answer on both sides
}

// stores lists the stores that the program compares.
var stores = []store{
	{"raft", startRaft, false},
	{"quorum.Store", startStore, false},
	{"quorum.Siblings, W=1", startSiblings, true},
	{"crdt/replicate", startCRDT, true},
}

// An outcome has what the clients of one store were told.
type outcome struct {
	addOnA, addOnC   string
	readOnA, readOnC string
	afterwards       []string // read on each node
}

// The words that the table has beside the items.
const (
	done    = "ok"
	refused = "refused"
	stale   = " (stale)"
)

func run(t *testing.T, seed uint64, out io.Writer) error {
	fmt.Fprint(out, "Nodes a, b and c keep a cart with milk. Then the network cuts c off from a and b.\n\n")
	table := tabwriter.NewWriter(out, 0, 0, 1, ' ', tabwriter.Debug)
	fmt.Fprintln(table, "Store\t a adds eggs\t c adds tea\t a reads\t c reads\t After the partition")
	for _, s := range stores {
		var o outcome
		var err error
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) { o, err = partition(w, s) })
		if err == nil {
			err = o.check(s)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		fmt.Fprintf(table, "%s\t %s\t %s\t %s\t %s\t %s\n", s.name, o.addOnA, o.addOnC, o.readOnA, o.readOnC, o.afterwards[0])
	}
	if err := table.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprint(out, `
A stale cart lacks an item that the store had already accepted.
The first two stores are consistent (CP): c refuses, so no read is stale.
The last two are available (AP): c answers, so reads on both sides are stale.
Siblings then returns both versions for you to merge. The CRDT merges them itself.
No store has lost an item that it accepted.
`)
	return err
}

// partition runs the script against one store.
func partition(w *sim.World, s store) (o outcome, err error) {
	ctx := w.T().Context()
	nodes := map[string]node{}
	for _, name := range names {
		n, err := s.start(w.Join(name))
		if err != nil {
			return o, err
		}
		defer func() { _ = n.Close() }() // the data is only in memory
		nodes[name] = n
	}
	for _, name := range names {
		if err := nodes[name].Ready(ctx); err != nil {
			return o, err
		}
	}
	var c clients
	if c.add(ctx, nodes["a"], "milk") != done {
		return o, fmt.Errorf("a has refused an item before the partition: %w", c.lastErr)
	}
	time.Sleep(settleTime)

	w.Partition([]string{"a", "b"}, []string{"c"})
	time.Sleep(settleTime)
	o.addOnA = c.add(ctx, nodes["a"], "eggs")
	o.addOnC = c.add(ctx, nodes["c"], "tea")
	o.readOnA = c.read(ctx, nodes["a"])
	o.readOnC = c.read(ctx, nodes["c"])

	w.Heal()
	time.Sleep(settleTime)
	for _, name := range names {
		o.afterwards = append(o.afterwards, c.read(ctx, nodes[name]))
	}
	return o, nil
}

// check returns an error if the store has not kept its promise.
func (o outcome) check(s store) error {
	switch final := o.afterwards[0]; {
	case o.addOnA != done || o.readOnA == refused:
		return fmt.Errorf("the majority has refused a call: %+v", o)
	case s.available && (o.addOnC != done || o.readOnC == refused):
		return fmt.Errorf("c has refused a call: %+v", o)
	case !s.available && (o.addOnC != refused || o.readOnC != refused || strings.HasSuffix(o.readOnA, stale)):
		return fmt.Errorf("the store was not consistent: %+v", o)
	case final == refused || strings.HasSuffix(final, stale):
		return fmt.Errorf("an item is missing after the partition: %+v", o)
	case len(slices.Compact(slices.Clone(o.afterwards))) != 1:
		return fmt.Errorf("the nodes differ after the partition: %+v", o)
	}
	return nil
}

// clients makes the calls of all clients, so it knows which items a read should return.
type clients struct {
	accepted []string
	lastErr  error // of add
}

func (c *clients) add(ctx context.Context, n node, item string) string {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if c.lastErr = n.add(ctx, item); c.lastErr != nil {
		return refused
	}
	c.accepted = append(c.accepted, item)
	return done
}

func (c *clients) read(ctx context.Context, n node) string {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	carts, err := n.read(ctx)
	if err != nil {
		return refused
	}
	var versions []string
	for _, items := range carts {
		versions = append(versions, "{"+strings.Join(slices.Sorted(slices.Values(items)), " ")+"}")
	}
	slices.Sort(versions)
	text := strings.Join(versions, " and ")
	for _, item := range c.accepted {
		if !slices.Contains(slices.Concat(carts...), item) {
			return text + stale
		}
	}
	return text
}
