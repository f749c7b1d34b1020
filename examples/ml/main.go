// Command ml trains a small language model on several processes, publishes it, and serves it behind
// a gateway, while processes are slow, fail, hang and are killed. README.md explains the parts.
//
//	go -C examples run ./ml demo   # causes each failure once, and checks the result
//	go -C examples run ./ml play   # runs until Ctrl-C, and leaves the failures to you
package main

import (
	"context"
	"os"

	"github.com/parley-go/parley/examples/internal/cli"
)

const usage = `ml trains, publishes and serves a small model on several processes.

	ml demo           causes each failure once, and checks the result
	ml demo -strict   also fails if p99 is above 100 ms
	ml play           runs until Ctrl-C, so that you can break things yourself
`

func main() { cli.Main("ml", run) }

func run(ctx context.Context, args []string) error {
	flags := cli.NewFlags("ml", usage, os.Stdout)
	strict := flags.Bool("strict", false, "demo: also fail if p99 is above 100 ms")
	arguments, err := cli.Parse(flags, args)
	if err != nil {
		return err
	}
	switch command, rest := cli.Command(arguments); {
	case command == "node" && len(rest) == 2: // one process of the cluster
		return runNode(ctx, rest[0], rest[1])
	case len(rest) > 0:
		return cli.Usagef("%s takes no argument %q: see ml -h", command, rest[0])
	case command == "", command == "demo":
		return withCluster(ctx, func(c *cluster) error { return demo(c, *strict) })
	case command == "play" && *strict:
		return cli.Usagef("-strict goes with demo")
	case command == "play":
		return withCluster(ctx, play)
	case command == "help":
		flags.Usage()
		return nil
	default:
		return cli.Usagef("there is no command %q: see ml -h", command)
	}
}
