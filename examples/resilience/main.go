// Command resilience shows why calls to an unreliable server need more than retries.
//
// A server can handle 500 calls a second and gets 300. For a second it is down, and later it gets 1500 calls
// a second. The program runs this four times, each time with one more protection:
//
//   - Retries alone make it worse. In the overload, calls wait so long that their clients give up and
//     retry. The server handles calls that no client waits for, even when the overload is over.
//
//   - A retry budget allows one retry for every ten requests.
//
//   - A circuit breaker stops sending calls while most of them fail.
//
//   - An adaptive limit in the server rejects the calls that it cannot answer in time. It finds the
//     limit itself, by measuring the latency.
//
// Time is simulated, so the same seed gives the same run:
//
//	go -C examples run ./resilience
//	go -C examples run ./resilience -off limit -seed 7 -svg run.svg
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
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

func main() {
	o, err := parseFlags(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		os.Exit(2)
	}
	// The simulator needs a *testing.T, which only package testing can make.
	_ = flag.CommandLine.Parse(nil) // testing gets no flags
	matchAll := func(_, _ string) (bool, error) { return true, nil }
	testing.Main(matchAll, []testing.InternalTest{{Name: "resilience", F: func(t *testing.T) {
		if err := run(t, o, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, "resilience:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}}}, nil, nil)
}

// parseFlags also prints its error to stderr.
func parseFlags(args []string, stderr io.Writer) (options, error) {
	all := []string{withBudget, withBreaker, withLimit}
	o := options{protections: slices.Clone(all)}
	flags := flag.NewFlagSet("resilience", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Uint64Var(&o.seed, "seed", 1, "`number` from which all random numbers are derived")
	flags.StringVar(&o.svg, "svg", "", "`file` for a chart of the runs")
	flags.Func("off", "`protections` to leave out, to see what they are for: budget,breaker,limit", func(names string) error {
		for name := range strings.FieldsSeq(strings.ReplaceAll(names, ",", " ")) {
			if !slices.Contains(all, name) {
				return fmt.Errorf("%q is not budget, breaker or limit", name)
			}
			o.protections = slices.DeleteFunc(o.protections, func(p string) bool { return p == name })
		}
		return nil
	})
	err := flags.Parse(args)
	if err == nil && flags.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q: see resilience -h", flags.Arg(0))
		fmt.Fprintln(stderr, err)
	}
	return o, err
}

func run(t *testing.T, o options, out io.Writer) error {
	runs := []*record{simulate(t, "only retries", nil, o.seed)}
	for i, name := range o.protections {
		runs = append(runs, simulate(t, "+ "+name, o.protections[:i+1], o.seed))
	}
	printTable(out, runs)
	if o.svg != "" {
		if err := os.WriteFile(o.svg, drawCharts(runs), 0o644); err != nil {
			return err
		}
	}
	if err := judge(runs[len(runs)-1]); err != nil {
		return err
	}
	fmt.Fprintln(out, "OK: with all protections, the server survives the overload.")
	return nil
}

func printTable(out io.Writer, runs []*record) {
	fmt.Fprintf(out, "Answered requests, and calls to the server for each request:\n%17s", "")
	for _, r := range runs {
		fmt.Fprintf(out, " %14s", r.name)
	}
	for _, p := range phases {
		fmt.Fprintf(out, "\n%-17s", p.name)
		for _, r := range runs {
			fmt.Fprintf(out, "     %3.0f%%  %4.2f", 100*r.perRequest(answered, p), r.perRequest(called, p))
		}
	}
	fmt.Fprintln(out)
}

// judge returns an error for each way in which the protections have failed.
func judge(r *record) error {
	var errs []error
	if r.perRequest(called, overload) > 1.2 {
		errs = append(errs, errors.New("retries multiplied the requests in the overload"))
	}
	if r.perRequest(called, outage) > 0.5 {
		errs = append(errs, errors.New("the server got too many calls while it was down"))
	}
	if r.perRequest(answered, overload) < 0.15 { // it can answer a third
		errs = append(errs, errors.New("the server answered too few requests in the overload"))
	}
	if r.perRequest(answered, afterOverload) < 0.8 {
		errs = append(errs, errors.New("the server did not recover from the overload"))
	}
	return errors.Join(errs...)
}
