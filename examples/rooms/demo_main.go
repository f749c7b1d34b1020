package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/raft/lease"
)

const help = `Without arguments, rooms gives each key one owner while it adds, replaces and kills nodes.
If $PARLEY_POSTGRES has the URL of a server, this demo uses a schema of its own there,
and also freezes a node.

` + usage

// runDemoIfAsked runs the demo and exits, unless the arguments name a command.
func runDemoIfAsked() {
	if isCommand(os.Args[1:]) {
		return
	}
	// A closed pipe or terminal must not leave the schema or a frozen node behind.
	signal.Ignore(syscall.SIGPIPE)
	cli.Main("rooms", func(ctx context.Context, args []string) error {
		ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
		return run(process.WithParent(ctx), args, os.Stdout)
	})
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if process.IsChild() && len(args) == 3 {
		return runDemoNode(ctx, args[0], args[1], args[2])
	}
	if err := cli.ParseFlags(cli.NewFlags("rooms", help, out), args); err != nil {
		return err
	}
	onPostgres := os.Getenv("PARLEY_POSTGRES") != ""
	return runDemo(ctx, out, scenario{firstNodes: 3, addedNodes: 2, ttl: lease.DefaultTTL, onPostgres: onPostgres})
}
