// Command counter replicates a number across several servers with Raft.
//
//	go -C examples run ./counter  # starts three servers, adds one, and kills two
//
// To run the servers yourself, create their keys. Then start each with its address, the address of
// its HTTP API, and the list of initial servers. The list is only for the first start, because servers
// that have it and have lost their data start a new, empty group. Leave it out at every later start,
// and for servers that join later:
//
//	counter keys 10.0.0.1:7000 10.0.0.2:7000 10.0.0.3:7000 10.0.0.4:7000
//	counter serve 10.0.0.1:7000 10.0.0.1:80 10.0.0.1:7000 10.0.0.2:7000 10.0.0.3:7000
//	curl 10.0.0.1 -d add=5  # adds 5 and prints the sum
//	curl 10.0.0.2           # prints the sum
//	curl 10.0.0.1 -d servers="10.0.0.1:7000 10.0.0.2:7000 10.0.0.4:7000"  # replaces server 3 by 4
//
// Read counter.go first, then serve.go and api.go. They show each part of a Raft server. To build
// a service, copy ../service, which also has discovery, probes, metrics and a status page.
package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/process"
)

const help = `counter is a number that several servers keep the same with Raft.

	counter [demo]                           starts three servers, adds one, and kills two
	counter keys ADDRESS...                  writes a file with the keys of each server
	counter serve ADDRESS API [ADDRESS...]   runs one server, with HTTP at the address API;
	                                         the list names the first servers of a new group

An address is host:port.
`

func main() {
	cli.Main("counter", func(ctx context.Context, args []string) error {
		return run(process.WithParent(ctx), args, os.Stdout)
	})
}

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := cli.NewFlags("counter", help, out)
	dir := flags.String("dir", ".", "`folder` of the keys and logs")
	arguments, err := cli.Parse(flags, args)
	if err != nil {
		return err
	}
	command, arguments := cli.Command(arguments)
	switch command {
	case "", "demo":
		return demo(ctx, out)
	case "keys":
		names, err := parseAddresses(arguments...)
		if err != nil {
			return cli.Usagef("%w", err)
		}
		if len(names) == 0 {
			return cli.Usagef("keys needs the addresses of the servers: see counter -h")
		}
		return createKeys(*dir, names, out)
	case "serve":
		addresses, err := parseAddresses(arguments...)
		if err != nil {
			return cli.Usagef("%w", err)
		}
		if len(addresses) < 2 {
			return cli.Usagef("serve needs the address of the server and that of its API: see counter -h")
		}
		return serve(ctx, *dir, addresses[0], addresses[1], addresses[2:])
	case "help":
		flags.Usage()
		return nil
	default:
		return cli.Usagef("there is no command %q: see counter -h", command)
	}
}

// parseAddresses returns the addresses in lists with commas or spaces.
func parseAddresses(lists ...string) ([]string, error) {
	addresses := cli.List(lists...)
	for _, address := range addresses {
		if _, _, err := net.SplitHostPort(address); err != nil || strings.ContainsAny(address, `/\`) {
			return nil, fmt.Errorf("%q is not host:port", address)
		}
	}
	return addresses, nil
}
