// Command kv is a replicated key-value store for Redis clients.
//
//	go -C examples run ./kv demo
//
// starts three servers, and kills, replaces and disconnects them while clients write. No
// data is lost. README.md explains how to run the servers yourself.
package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/parley-go/parley/examples/internal/cli"
)

const version = "0.1.0"

const usage = `kv is a replicated key-value store for Redis clients.

	kv demo              starts three servers, causes failures while clients write,
	                     and checks that no data is lost
	kv serve [flags]     runs one server of a cluster
	kv certify [flags]   creates the certificates of a cluster

kv COMMAND -h shows the flags of a command.
`

func main() {
	cli.Main("kv", func(ctx context.Context, args []string) error {
		return run(ctx, args, os.Stdin, os.Stdout, os.Stderr)
	})
}

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	switch command, args := cli.Command(args); command {
	case "serve":
		return serve(ctx, args, stdin, stderr)
	case "certify":
		return certify(args, stdout, stderr)
	case "demo":
		return demo(ctx, args, stdout, stderr)
	case "help":
		_, err := fmt.Fprint(stdout, usage)
		return err
	case "":
		return cli.Usagef("the command is missing: try kv demo, or kv help")
	default:
		return cli.Usagef("there is no command %q: see kv help", command)
	}
}
