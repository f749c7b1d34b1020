package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/parley-go/parley/transport/mem"
)

const introduction = `Two phones and a kitchen tablet each have a copy of one shopping cart. The cart is a CRDT, so each
device can change it offline, and the copies merge later.`

const explanation = `
The milk is back, because an add wins over a concurrent removal. Ann removed only the milk that she
had seen, and Ben added it again without knowing of that.`

func run(out io.Writer) (err error) {
	fmt.Fprint(out, introduction, "\n\n")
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
		d, startErr := startDevice(t)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, d.carts.Close()) }()
		devices = append(devices, d)
	}
	return shop(ctx, out, devices)
}

func shop(ctx context.Context, out io.Writer, devices []device) error {
	for _, step := range []struct {
		do   func(context.Context, []device) error
		text string
	}{
		{fillCart, "The cart is filled, and all devices have it:"},
		{changeOffline, "Offline, Ben adds milk and bread, while Ann removes the milk:"},
		{goOnline, "Online again, each device fetches what it has missed:"},
	} {
		if err := step.do(ctx, devices); err != nil {
			return err
		}
		if err := show(ctx, out, step.text, devices); err != nil {
			return err
		}
	}
	for _, d := range devices {
		items, err := d.items(ctx)
		if err != nil {
			return err
		}
		if !slices.Equal(items, []string{"bread", "eggs", "milk"}) {
			return fmt.Errorf("%s has %v", d.name, items)
		}
	}
	fmt.Fprintln(out, explanation)
	fmt.Fprintln(out, "OK: all carts are equal, and have everything that Ben added.")
	return nil
}

func fillCart(ctx context.Context, devices []device) error {
	if err := devices[0].add(ctx, "milk", "eggs"); err != nil {
		return err
	}
	return goOnline(ctx, devices)
}

func changeOffline(ctx context.Context, devices []device) error {
	if err := setPeers(devices, nil); err != nil {
		return err
	}
	ann, ben := devices[0], devices[1]
	if err := ben.add(ctx, "milk", "bread"); err != nil {
		return err
	}
	return ann.remove(ctx, "milk")
}

// goOnline connects the devices and waits until each has the changes of the other two.
func goOnline(ctx context.Context, devices []device) error {
	if err := setPeers(devices, []string{"ann", "ben", "kitchen"}); err != nil {
		return err
	}
	for _, d := range devices {
		if err := d.carts.Wait(ctx, 2); err != nil {
			return err
		}
	}
	return nil
}

func setPeers(devices []device, names []string) error {
	for _, d := range devices {
		if err := d.carts.SetPeers(names); err != nil {
			return err
		}
	}
	return nil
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
