// Command carts shows what a conflict-free replicated data type (CRDT) is for.
//
// Ann and Ben share a shopping cart. Each phone has a copy, and so has a tablet in the kitchen.
// Everybody can change the cart while offline. So the copies differ, and have to be merged later.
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
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/transport/mem"
)

const cartName = "family"

type cart = *crdt.ORSet[string]

type device struct {
	name  string
	carts *replicate.Store[cart]
}

func main() {
	if err := run(os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "carts:", err)
		os.Exit(1)
	}
}

func run(out io.Writer) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	network := mem.NewNetwork()
	var devices []device
	for _, name := range []string{"ann", "ben", "kitchen"} {
		t, joinErr := network.Join(name) // between machines: tcp.Listen
		if joinErr != nil {
			return joinErr
		}
		defer func() { err = errors.Join(err, t.Close()) }()
		carts, startErr := replicate.Start(crdt.NewORSet[string], replicate.Config{Transport: t, Service: "carts"})
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, carts.Close()) }()
		devices = append(devices, device{name, carts})
	}
	return shop(ctx, out, devices)
}

func shop(ctx context.Context, out io.Writer, devices []device) error {
	ann, ben := devices[0].carts, devices[1].carts
	if err := errors.Join(
		ann.Update(ctx, cartName, func(c cart) { c.Add("milk", "eggs") }),
		goOnline(ctx, devices),
		show(ctx, out, "The cart is filled, and all devices have it:", devices),

		setPeers(devices, nil),
		ben.Update(ctx, cartName, func(c cart) { c.Add("milk", "bread") }),
		ann.Update(ctx, cartName, func(c cart) { c.Remove("milk") }),
		show(ctx, out, "Offline, Ben adds milk and bread, while Ann removes the milk:", devices),

		goOnline(ctx, devices),
		show(ctx, out, "Online again, each device fetches what it has missed:", devices),
	); err != nil {
		return err
	}
	for _, d := range devices {
		if items, err := d.items(ctx); !slices.Equal(items, []string{"bread", "eggs", "milk"}) {
			return errors.Join(fmt.Errorf("%s has %v", d.name, items), err)
		}
	}
	fmt.Fprintln(out, "OK: all carts are equal, and no change is lost.")
	return nil
}

// goOnline connects the devices and waits until each has the changes of the other two.
func goOnline(ctx context.Context, devices []device) error {
	err := setPeers(devices, []string{"ann", "ben", "kitchen"})
	for _, d := range devices {
		err = errors.Join(err, d.carts.Wait(ctx, 2))
	}
	return err
}

func setPeers(devices []device, names []string) (err error) {
	for _, d := range devices {
		err = errors.Join(err, d.carts.SetPeers(names))
	}
	return err
}

func (d device) items(ctx context.Context) (items []string, err error) {
	err = d.carts.View(ctx, cartName, func(c cart) { items = slices.Sorted(c.All()) })
	return items, err
}

func show(ctx context.Context, out io.Writer, text string, devices []device) error {
	fmt.Fprintln(out, text)
	for _, d := range devices {
		items, err := d.items(ctx)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "  %-8s %v\n", d.name, items)
	}
	return nil
}
