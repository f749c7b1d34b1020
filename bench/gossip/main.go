// Command gossip repeats the experiment of the Lifeguard paper, and prints the table of the
// paper beside its own. A second table shows how package gossip handles other faults.
//
//	go -C bench run ./gossip                                  both tables, in some minutes
//	go -C bench run ./gossip -table lifeguard -nodes 128      a larger cluster; much slower
//	go -C bench run ./gossip -table faults -seed 7 -runs 20   other and more runs
//	go -C bench run . gossip                                  the benchmarks against memberlist
//
// Both libraries run unchanged in the virtual time of transport/sim, so the figures do not
// depend on the machine. Equal seeds give equal figures for Parley. Those of memberlist
// vary, because it draws random numbers of its own.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"
)

func main() {
	flags := flag.NewFlagSet("gossip", flag.ExitOnError)
	table := flags.String("table", "both", "lifeguard, faults or both")
	seed := flags.Uint64("seed", 1, "decides all that is random; at least 1")
	nodes := flags.Int("nodes", 16, "lifeguard: size of the cluster; at least 3")
	runs := flags.Int("runs", 3, "faults: runs for each cell; at least 1")
	cut := flags.Duration("partition", 5*time.Minute, "faults: length of the longer partition")
	_ = flags.Parse(os.Args[1:]) // exits after an error
	if flags.NArg() > 0 || *seed < 1 || *nodes < 3 || *runs < 1 || !slices.Contains([]string{"lifeguard", "faults", "both"}, *table) {
		flags.Usage()
		os.Exit(2)
	}

	debug.SetGCPercent(800) // the simulations allocate much and keep little

	// A simulation needs a *testing.T. Package testing must not see the flags above.
	os.Args = os.Args[:1]
	testing.Main(matchAll, []testing.InternalTest{{Name: "Experiment", F: func(t *testing.T) {
		if *table != "faults" {
			printLifeguard(t, os.Stdout, *seed, *nodes)
		}
		if *table != "lifeguard" {
			printFaults(t, os.Stdout, *seed, *runs, []int{3, 5, 16, 64, 256}, *cut)
		}
	}}}, nil, nil)
}

func matchAll(_, _ string) (bool, error) { return true, nil }

// printLifeguard prints the false failures of each configuration. The figures of the paper
// are those of table IV in Dadgar, Phillips and Currey, "Lifeguard: Local Health Awareness
// for More Accurate Failure Detection", arXiv:1707.00788. results/gossip.md names the copy.
func printLifeguard(t *testing.T, w io.Writer, seed uint64, size int) {
	settings := anomalies(size)
	fmt.Fprintf(w, "Reports that a healthy node has failed: %d nodes, %d settings, seed %d.\n\n", size, len(settings), seed)
	fmt.Fprintln(w, "| | paper: at all nodes | at healthy nodes | here: at all nodes | at healthy nodes |\n|---|---:|---:|---:|---:|")
	var paperSWIM, hereSWIM falseFailures
	for n, row := range []struct {
		name  string
		paper *falseFailures
		impl  *impl
	}{
		{"SWIM", &falseFailures{339002, 1326}, &swim},
		{"LHA-Probe", &falseFailures{229574, 436}, &probeOnly},
		{"LHA-Suspicion", &falseFailures{10174, 89}, &suspicionOnly},
		{"Buddy System", &falseFailures{318935, 591}, nil}, // memberlist cannot switch it off
		{"Lifeguard", &falseFailures{5193, 25}, &allExtensions},
		{"Parley", nil, &parley},
	} {
		var here *falseFailures
		if row.impl != nil {
			here = new(lifeguard(t, seed, size, *row.impl, settings))
		}
		if n == 0 {
			paperSWIM, hereSWIM = *row.paper, *here
		}
		fmt.Fprintf(w, "| %s | %s | %s |\n", row.name, row.paper.cells(paperSWIM), here.cells(hereSWIM))
	}
	fmt.Fprintln(w)
}

// cells formats both counts, each with its percentage of base. For nil they are empty.
func (f *falseFailures) cells(base falseFailures) string {
	if f == nil {
		return "|"
	}
	cell := func(count, base int) string {
		if base == 0 {
			return fmt.Sprint(count)
		}
		return fmt.Sprintf("%d (%.2f%%)", count, 100*float64(count)/float64(base))
	}
	return cell(f.all, base.all) + " | " + cell(f.atHealthy, base.atHealthy)
}

// printFaults prints how long package gossip takes in each scenario.
func printFaults(t *testing.T, w io.Writer, seed uint64, runs int, sizes []int, cut time.Duration) {
	fmt.Fprintf(w, "Seconds, median / worst of %d runs from seed %d.\n\n| nodes |", runs, seed)
	for _, size := range sizes {
		fmt.Fprintf(w, " %d |", size)
	}
	fmt.Fprintf(w, " false failures |\n|---|%s\n", strings.Repeat("---:|", len(sizes)+1))
	for _, row := range []struct {
		name string
		run  scenario
	}{
		{"cold start: all know each other", coldStart},
		{"one node crashes: all know", crashOne},
		{"half of the nodes crash: all know", crashHalf},
		{"a quarter is blocked for 2s, 8s and 32s: they are back", blockQuarter},
		{"a partition of 30s ends: all know each other", partition(30 * time.Second)},
		{fmt.Sprintf("a partition of %v ends: all know each other", cut), partition(cut)},
		{"a tenth lose 80% of incoming packets: they are removed", loseIncoming},
		{"rolling restart: the slowest node is back", rollingRestart},
	} {
		fmt.Fprintf(w, "| %s |", row.name)
		var failures falseFailures
		for _, size := range sizes {
			times := make([]time.Duration, runs)
			for n := range times {
				failures.add(simulate(t, seed+uint64(n), size, parley, func(c *cluster) { times[n] = row.run(c) }))
			}
			slices.Sort(times)
			fmt.Fprintf(w, " %.1f / %.1f |", (times[(runs-1)/2]+times[runs/2]).Seconds()/2, times[runs-1].Seconds())
		}
		fmt.Fprintf(w, " %d |\n", failures.all)
	}
	fmt.Fprintln(w)
}
