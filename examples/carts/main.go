// Command carts shows what a conflict-free replicated data type (CRDT) is for.
//
// Ann and Ben share a shopping cart. Each phone has a copy, and so does a tablet in the kitchen.
// Each of them can change the cart while offline. So the copies diverge, and have to be merged
// later.
//
// If the latest copy won, Ben's bread would be lost because Ann changed her copy a second later. A
// CRDT merges the changes instead. The cart is a crdt.ORSet, a set with one rule for conflicts: if
// Ann removes the milk while Ben adds it, the milk stays.
//
// Package crdt/replicate sends the changes, and fetches those that a device has missed.
//
//	go -C examples run ./carts
package main

import (
	"context"
	"slices"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/transport"
)

const cartName = "family"

type cart = *crdt.ORSet[string]

type device struct {
	name  string
	carts *replicate.Store[cart]
}

const help = `carts shows how three devices change one shopping cart offline, and agree later. It takes no arguments.`

func main() { cli.MainWithoutArguments("carts", help, run) }

// startDevice starts a device that reaches the others through t.
func startDevice(t transport.Transport) (device, error) {
	carts, err := replicate.Start(crdt.NewORSet[string], replicate.Config{Transport: t, Service: "carts"})
	return device{t.Local(), carts}, err
}

func (d device) add(ctx context.Context, items ...string) error {
	return d.carts.Update(ctx, cartName, func(c cart) { c.Add(items...) })
}

func (d device) remove(ctx context.Context, item string) error {
	return d.carts.Update(ctx, cartName, func(c cart) { c.Remove(item) })
}

func (d device) items(ctx context.Context) (items []string, err error) {
	err = d.carts.View(ctx, cartName, func(c cart) { items = slices.Sorted(c.All()) })
	return items, err
}
