package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
)

const introduction = `A simulated server can handle 500 calls a second, and normally gets 300. It is down for one second,
and later gets 1500 requests a second for two seconds. Each column adds one protection.`

const retriesExplanation = `
only retries  The server recovers from the outage, but not from the overload. Calls wait so long that
              their clients give up and retry, so the queue keeps growing (a retry storm).`

// explanations has the text for the column of each protection.
var explanations = map[string]string{
	withBudget: `+ budget      A retry budget allows one retry for ten requests. That ends the storm, but the overload
              has left a long queue. New calls time out until the server has worked through it.`,
	withBreaker: `+ breaker     A circuit breaker stops the calls while most of them fail, so the queue can drain. It
              also rejects some requests just after the server is back.`,
	withLimit: `+ limit       The server rejects the calls that it cannot answer in time, so its queue stays short.`,
}

func run(t *testing.T, o options, out io.Writer) error {
	fmt.Fprint(out, introduction, "\n\n")
	runs := []*record{simulate(t, "only retries", nil, o.seed)}
	for i, name := range o.protections {
		runs = append(runs, simulate(t, "+ "+name, o.protections[:i+1], o.seed))
	}
	printTable(out, runs)
	fmt.Fprintln(out, retriesExplanation)
	for _, name := range o.protections {
		fmt.Fprintln(out, explanations[name])
	}
	if o.svg != "" {
		if err := os.WriteFile(o.svg, drawCharts(runs), 0o644); err != nil {
			return err
		}
	}
	if err := judge(runs[len(runs)-1]); err != nil {
		return err
	}
	fmt.Fprintln(out, "OK: with all protections, the server answers what it can in the overload, and recovers after it.")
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
