package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/transport"
)

type demo struct {
	dir       string
	processes map[string]*process.Process
	transport transport.Transport
	group     pbft.Group
	client    *pbft.Client
	paid      int64 // to Bob
}

// A payment is what the client keeps as evidence.
type payment struct {
	Command []byte
	Receipt pbft.Receipt
}

func runDemo(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	d, banks := &demo{processes: map[string]*process.Process{}}, []string{"a", "b", "c", "d"}
	if d.dir, err = os.MkdirTemp("", "ledger"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(d.dir)) }()
	if err := writeIdentities(d.dir, banks); err != nil {
		return err
	}
	id, t, err := join(d.dir, "client")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	d.transport, d.group = t, id.Group
	if d.client, err = pbft.Connect(t, id.Group, id.Key); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.client.Close()) }()

	fmt.Println("Four banks start. Ann has 1000. Bank a changes transfers for Bob into ones for Eve, and signs wrong results.")
	defer d.killAll()
	for _, name := range banks {
		if err := d.start(name, name == "a"); err != nil {
			return err
		}
	}
	for _, name := range banks {
		if _, err := d.ready(ctx, name); err != nil {
			return err
		}
	}
	if err := d.replacePrimary(ctx); err != nil {
		return err
	}
	if err := d.replaceDisk(ctx); err != nil {
		return err
	}
	d.killAll()
	return d.audit()
}

// pay moves 10 from Ann to Bob several times. It checks each receipt, and keeps the last one.
func (d *demo) pay(ctx context.Context, times int) (err error) {
	var p payment
	if p.Command, err = json.Marshal(transfer{From: "ann", To: "bob", Amount: 10}); err != nil {
		return err
	}
	start := time.Now()
	for range times {
		if p.Receipt, err = d.client.Propose(ctx, p.Command); err != nil {
			return err
		}
		if err := d.group.Verify(p.Command, p.Receipt); err != nil {
			return err
		}
		if d.paid += 10; string(p.Receipt.Result) != fmt.Sprint("bob has ", d.paid) {
			return fmt.Errorf("after paying %d, the result is %q", d.paid, p.Receipt.Result)
		}
	}
	fmt.Printf("  Ann pays Bob %d x 10 in %v. Checked receipt: %s\n", times, time.Since(start).Round(time.Millisecond), p.Receipt.Result)
	return writeJSON(filepath.Join(d.dir, "receipt.json"), p)
}

func (d *demo) replacePrimary(ctx context.Context) error {
	before, err := d.ready(ctx, "c")
	if err != nil {
		return err
	}
	fmt.Printf("  The primary is %s.\n", before.Primary)
	if err := d.pay(ctx, 1); err != nil { // waits for the new primary
		return err
	}
	if err := d.pay(ctx, 24); err != nil {
		return err
	}
	after, err := d.ready(ctx, "c")
	if err != nil {
		return err
	}
	if after.Primary == "a" {
		return errors.New("the liar is still the primary")
	}
	fmt.Printf("  Bank c has rejected %d forged messages. The primary is now %s.\n", after.Rejected, after.Primary)
	return nil
}

func (d *demo) replaceDisk(ctx context.Context) error {
	fmt.Println("Bank a is killed. It returns with honest software and an empty disk.")
	d.kill("a")
	if err := os.RemoveAll(filepath.Join(d.dir, "a")); err != nil {
		return err
	}
	if err := d.start("a", false); err != nil {
		return err
	}
	r, err := d.ready(ctx, "a")
	if err != nil {
		return err
	}
	fmt.Printf("  It has fetched and checked %d snapshot, and is ready after batch %d.\n", r.Transfers, r.Decided)

	fmt.Println("Bank d is killed, so every transfer needs the vote of a.")
	d.kill("d")
	if err := d.pay(ctx, 5); err != nil {
		return err
	}
	balances, err := d.client.Query(ctx, nil)
	if err != nil {
		return err
	}
	if string(balances) != `{"ann":700,"bob":300,"eve":0}` {
		return fmt.Errorf("wrong balances: %s", balances)
	}
	fmt.Printf("  The balances are %s\n", balances)
	return nil
}

func (d *demo) audit() error {
	fmt.Println("All banks are gone. An auditor has only their public keys, and a receipt in a file.")
	var p payment
	if err := readJSON(filepath.Join(d.dir, "receipt.json"), &p); err != nil {
		return err
	}
	if err := d.group.Verify(p.Command, p.Receipt); err != nil {
		return err
	}
	fmt.Printf("  Proved: command %d was %s, with the result %q.\n", p.Receipt.Index, p.Command, p.Receipt.Result)
	p.Receipt.Result = []byte("bob has 9000")
	if !errors.Is(d.group.Verify(p.Command, p.Receipt), pbft.ErrBadReceipt) {
		return errors.New("a forged receipt was accepted")
	}
	fmt.Printf("  Refused: the same receipt with the result %q.\n", p.Receipt.Result)
	return nil
}
