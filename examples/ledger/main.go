// Command ledger shows four banks that keep one ledger with package pbft, although one of them is
// malicious.
//
//	go -C examples run ./ledger
//
// Each bank is a process with its own key and disk. The primary forges transfers and results, and
// the others replace it. Later it is killed, and returns with an empty disk. The client checks
// every receipt, and verifies one again from a file after all banks have stopped.
//
// To build a service, copy the state machine in ledger.go. The function serve in bank.go shows how
// to start a node on it.
package main

import (
	"context"
	"os"

	"github.com/parley-go/parley/examples/internal/cli"
)

const help = `ledger starts four banks that keep one ledger, although one of them lies. It takes no arguments.`

func main() { cli.Main("ledger", run) }

func run(ctx context.Context, args []string) error {
	command, rest := cli.Command(args)
	if command == "serve" && len(rest) == 3 { // one process of the demo
		return serve(ctx, rest[0], rest[1], rest[2] == "true")
	}
	if err := cli.ParseFlags(cli.NewFlags("ledger", help, os.Stdout), args); err != nil {
		return err
	}
	return runDemo(ctx)
}
