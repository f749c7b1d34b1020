package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/pgserver"
	"github.com/parley-go/parley/examples/internal/process"
)

const demoHelp = `shop demo takes orders through four faults, and checks the books. It uses a schema of its own
in $PARLEY_POSTGRES. Without that variable, it starts a private PostgreSQL.`

// runDemoIfAsked runs the demo, one of its replicas or its provider, and exits. For other
// arguments it returns.
func runDemoIfAsked() {
	switch command, _ := cli.Command(os.Args[1:]); {
	case process.IsChild():
		cli.Main("shop", runReplica)
	case command == "demo":
		cli.Main("shop", runDemo)
	case command == "provider":
		cli.Main("shop", runProvider)
	case command == "", command == "help":
		fmt.Fprintf(os.Stderr, "%s\n%s\n", demoHelp, providerHelp)
	}
}

func runDemo(ctx context.Context, args []string) error {
	if err := cli.ParseFlags(cli.NewFlags("shop demo", demoHelp, os.Stdout), args[1:]); err != nil {
		return err
	}
	// A closed pipe or terminal must not leave the schema or the server behind.
	signal.Ignore(syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
	defer stop()
	stopPostgres, err := pgserver.Ensure()
	if err != nil {
		return err
	}
	err = playDemo(ctx, os.Stdout, 100*time.Millisecond)
	return errors.Join(err, stopPostgres())
}

// A demo is three replicas with their database, their provider and their customers.
type demo struct {
	out      io.Writer
	pause    time.Duration // between two customers
	schema   string
	db       *pgxpool.Pool
	provider *fakeProvider
	replicas []*replica
	answers  map[string]int // the final status of each customer, by card
}

func playDemo(ctx context.Context, out io.Writer, pause time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	d := &demo{out: out, pause: pause, answers: map[string]int{}}
	d.schema, d.db, err = createSchema(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dropSchema(d.db, d.schema)) }()
	_, err = d.db.Exec(ctx, `INSERT INTO products SELECT generate_series(1, $1), $2, $3`, demoProducts, demoPrice, demoStock)
	if err != nil {
		return err
	}
	d.provider, err = startFakeProvider("127.0.0.1:0")
	if err != nil {
		return err
	}
	defer d.provider.close()
	addresses, err := process.FreeAddresses(3)
	if err != nil {
		return err
	}
	for _, address := range addresses {
		r := &replica{address: address}
		defer func() { r.running.Kill() }()
		if err := r.start(ctx, d.schema, d.provider.url); err != nil {
			return err
		}
		d.replicas = append(d.replicas, r)
	}
	fmt.Fprintf(out, "Three replicas share the schema %s, which is dropped at the end.\n", d.schema)
	fmt.Fprintln(out, "Customers ask again with the same key until they get a final answer. Every tenth card is bad.")
	for _, step := range []func(context.Context) error{d.clickTwice, d.killReplica, d.cutConnections, d.loseAnswers, d.checkBooks} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (d *demo) clickTwice(ctx context.Context) error {
	fmt.Fprintln(d.out, "\nEach customer clicks twice, and the clicks reach two replicas at once.")
	return d.runCustomers(ctx, 2)
}

func (d *demo) killReplica(ctx context.Context) error {
	fmt.Fprintln(d.out, "\nA replica is killed after it has charged a card, and before it can store that.")
	first := d.replicas[0].running // customers ask this replica first
	d.provider.afterCharge(func(context.Context) { first.Kill() })
	if err := d.runCustomers(ctx, 1); err != nil {
		return err
	}
	return d.replicas[0].start(ctx, d.schema, d.provider.url)
}

func (d *demo) cutConnections(ctx context.Context) error {
	fmt.Fprintln(d.out, "\nAfter every tenth charge, the replicas lose all their connections to PostgreSQL.")
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var charges, connections atomic.Int64
	d.provider.afterCharge(func(context.Context) {
		if charges.Add(1)%10 != 0 {
			return
		}
		// Only the replicas of this demo have that application name.
		cut, err := d.db.Exec(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = $1`, d.schema)
		if err != nil {
			fail(fmt.Errorf("cannot cut the connections: %w", err))
		}
		connections.Add(cut.RowsAffected())
	})
	if err := d.runCustomers(ctx, 1); err != nil {
		return err
	}
	fmt.Fprintf(d.out, "  %d connections were cut.\n", connections.Load())
	return nil
}

func (d *demo) loseAnswers(ctx context.Context) error {
	fmt.Fprintln(d.out, "\nThe provider charges each card, and then lets the call time out.")
	d.provider.afterCharge(func(call context.Context) { <-call.Done() })
	return d.runCustomers(ctx, 1)
}

// sleep returns an error if ctx ends first.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
