// Command resilience shows why calls to an unreliable server need more than retries.
//
// A server can handle 500 calls per second and gets 300. For a second it is down, and later it gets
// 1500 calls per second. The program runs this four times, each time with one more protection:
//
//   - Retries alone make it worse (a retry storm). In the overload, calls wait so long that their
//     clients give up and retry. The server handles calls that no client waits for, even when the
//     overload is over.
//
//   - A retry budget allows one retry for every ten requests.
//
//   - A circuit breaker stops sending calls while most of them fail.
//
//   - An adaptive concurrency limit in the server rejects the calls that it cannot answer in time.
//     It finds the limit itself, by measuring the latency.
//
// Read client.go, which has the protections. This file only starts the simulator, as a test would.
// Time is simulated, so the same seed gives the same run:
//
//	go -C examples run ./resilience
//	go -C examples run ./resilience -off limit -seed 7 -svg run.svg
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/parley-go/parley/examples/internal/cli"
)

// The protections, in the order in which they are added.
const (
	withBudget  = "budget"
	withBreaker = "breaker"
	withLimit   = "limit"
)

type options struct {
	protections []string
	seed        uint64
	svg         string
}

const help = `resilience shows why calls to an unreliable server need more than retries.`

func main() {
	o, err := parseFlags(os.Args[1:], os.Stdout)
	if err != nil {
		os.Exit(cli.Report(os.Stderr, "resilience", err))
	}
	// The simulator needs a *testing.T, which only package testing can make.
	_ = flag.CommandLine.Parse(nil) // testing gets no flags
	matchAll := func(_, _ string) (bool, error) { return true, nil }
	testing.Main(matchAll, []testing.InternalTest{{Name: "resilience", F: func(t *testing.T) {
		os.Exit(cli.Report(os.Stderr, "resilience", run(t, o, os.Stdout)))
	}}}, nil, nil)
}

func parseFlags(args []string, stdout io.Writer) (options, error) {
	all := []string{withBudget, withBreaker, withLimit}
	o := options{protections: slices.Clone(all)}
	flags := cli.NewFlags("resilience", help, stdout)
	flags.Uint64Var(&o.seed, "seed", 1, "`number` from which all random numbers are derived")
	flags.StringVar(&o.svg, "svg", "", "`file` for a chart of the runs")
	flags.Func("off", "`protections` to leave out, to see what they are for: budget,breaker,limit", func(names string) error {
		for _, name := range cli.List(strings.ToLower(names)) {
			if !slices.Contains(all, name) {
				return fmt.Errorf("%q is not budget, breaker or limit", name)
			}
			o.protections = slices.DeleteFunc(o.protections, func(p string) bool { return p == name })
		}
		return nil
	})
	err := cli.ParseFlags(flags, args)
	return o, err
}
