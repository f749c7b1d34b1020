// Command pictures draws the pictures of the manual, and writes them to docs/pictures:
//
//	go -C verify run ./pictures
//
// A picture of a protocol comes from a run of the library in the simulator. The run records all
// messages, and the picture shows the few that explain the idea. The test of this package fails
// if a file differs from what its run shows.
//
// A run must not depend on the scheduler. So it has a fixed seed, each link has its own constant
// delay, and the nodes start at different instants.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/parley-go/parley/transport/sim"
)

// folder is the folder of the pictures, as seen from the module.
const folder = "../docs/pictures"

// A picture is a file, and the function that draws it.
type picture struct {
	file string
	draw func(w *sim.World) string
}

var pictures = []picture{
	{"cap.svg", drawCAP},
	{"ring.svg", drawRing},
	{"quorum.svg", drawQuorum},
	{"election.svg", drawElection},
	{"commit.svg", drawCommit},
	{"lease.svg", drawLease},
	{"gossip.svg", drawGossip},
	{"vclock.svg", drawVectorClocks},
	{"crdt.svg", drawCRDT},
	{"layers.svg", drawLayers},
	{"overload.svg", drawOverload},
}

// render runs the picture in a new simulation, and returns its SVG.
func (p picture) render(t *testing.T) (svg string) {
	config := sim.Config{Seed: 1, Faults: sim.Faults{Delay: sim.Constant(time.Millisecond)}}
	sim.Run(t, config, func(w *sim.World) { svg = p.draw(w) })
	return svg
}

func main() {
	if _, err := os.Stat(folder); err != nil || len(os.Args) > 1 {
		fmt.Fprintln(os.Stderr, "usage, in the root of the repository: go -C verify run ./pictures")
		os.Exit(2)
	}
	// The simulator needs a *testing.T, which only package testing can make.
	_ = flag.CommandLine.Parse(nil) // testing gets no flags
	matchAll := func(_, _ string) (bool, error) { return true, nil }
	testing.Main(matchAll, []testing.InternalTest{{Name: "pictures", F: writeAll}}, nil, nil)
}

func writeAll(t *testing.T) {
	for _, p := range pictures {
		path := filepath.Join(folder, p.file)
		if err := os.WriteFile(path, []byte(p.render(t)), 0o644); err != nil {
			t.Fatal(err)
		}
		fmt.Println("wrote", path)
	}
}
