package servertest_test

import (
	"flag"
	"testing"

	"github.com/parley-go/parley/internal/mutant"
)

var plantBugs = flag.Bool("mutants", false, "compile each planted bug and let TestServiceKeepsTheRules find it")

// Each of these bugs takes out a protection of the library.
func TestMutants(t *testing.T) {
	const test = "TestServiceKeepsTheRules"
	mutant.Check(t, *plantBugs, []mutant.Bug{
		{
			Test: test, Name: "a wrong clock ends the other servers", Seed: 21, Want: "exits without a fault of its own",
			File: "../../raft/lease/serve_slots.go", Old: "m.clock.read(m.ctx, m.voters)", New: "groupTime{now: m.clock.local().wall}",
			Also: []mutant.Edit{
				{File: "../../raft/lease/every.go", Old: "groupNow, finished := time.Unix(0, a.now),", New: "groupNow, finished := answered.wall,"},
				{File: "../../raft/lease/every.go", Old: "errors.Is(err, errClock) || ", New: ""},
			},
		},
		{
			Test: test, Name: "Barrier vouches for the data of a backup", Seed: 22, Want: "invariant 1",
			File: "../../raft/replica_reads.go", Old: "applied && !r.published.founded", New: "false",
			Also: []mutant.Edit{{File: "../../raft/core/core.go", Old: "case c.contradictsBackup(m):", New: "case false:"}},
		},
		{
			Test: test, Name: "empty first voters start a second cluster", Seed: 19, Want: "invariant 1",
			File: "../new_group.go", Old: "return l.guard.obstacle()", New: `return ""`,
		},
		{
			Test: test, Name: "a new node misses the data from before the first start", Seed: 9, Want: "their states differ",
			File: "../../raft/retention.go", Old: "r.target = max(1, ", New: "r.target = max(0, ",
		},
		{
			Test: test, Name: "the log is not synced", Seed: 37, Want: "invariant",
			File: "../../internal/segment/writer.go", Old: "if w.synced == w.end {\n\t\treturn nil", New: "if true {\n\t\treturn nil",
		},
	})
}
