package server_test

import (
	"flag"
	"testing"

	"github.com/parley-go/parley/internal/testkit/mutant"
)

var plantBugs = flag.Bool("mutants", false, "compile each planted bug and let its test find it")

// Package servertest has the bugs that a search with faults finds.
func TestMutants(t *testing.T) {
	mutant.Check(t, *plantBugs, []mutant.Bug{
		{
			Test: "TestRollingDeployOfAnIndexWaitsForTheBuild", Name: "a node is ready before its indexes",
			File: "probes.go", Old: "return s.checkIndexes()", New: "return nil",
		},
		{
			Test: "TestIndexWithoutRoomStopsADeployAtItsFirstNode", Name: "a node takes a lease before its indexes are built", Want: "must take no lease",
			File: "server.go", Old: "err := s.checkIndexes(); err != nil", New: "err := s.checkIndexes(); false",
		},
		{
			Test: "TestNodeWithoutALeaderDoesNotBlameItsIndex", Name: "the probe names the index instead of its cause",
			File: "probes.go", Old: "s.Host.CheckAvailable(ctx); err != nil", New: "s.Host.CheckAvailable(ctx); err != nil && s.checkIndexes() == nil",
		},
		{
			Test: "TestIndexOfAnAddedGroupCountsOnlyOnThePage", Name: "the index of an added group makes the server unready",
			File: "../admin/probes.go", Old: "s.node != nil || s.db != nil", New: "s.node != nil",
		},
		{
			Test: "TestIndexOfAnAddedGroupCountsOnlyOnThePage", Name: "a page is ready before its indexes",
			File: "../admin/table.go", Old: ".CheckReady() }", New: ".CheckReady() }\nready = nil",
		},
	})
}
