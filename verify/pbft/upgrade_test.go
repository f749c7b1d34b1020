package pbft_test

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var releasedPBFT = flag.String("released-pbft", "", "`path` of this package's test binary in the last release, for TestRollingUpgrade")

// newestSnapshot returns the path of a member's newest snapshot, or "". The names sort by age.
func (p *processes) newestSnapshot(name string) string {
	paths, err := filepath.Glob(filepath.Join(p.dir, name, "*.snap"))
	require.NoError(p, err)
	return slices.Max(append(paths, ""))
}

// awaitCheckpoints waits until each member has completed three further checkpoints.
func (p *processes) awaitCheckpoints(l *load) {
	for range 3 {
		before := map[string]string{}
		for _, name := range members {
			before[name] = p.newestSnapshot(name)
		}
		for _, name := range members {
			for i := 0; p.newestSnapshot(name) <= before[name]; i++ {
				require.Less(p, i, 40, "%s completes no checkpoint", name)
				l.work()
			}
		}
	}
}

func (p *processes) replaceDisk(name string, l *load) {
	p.kill(name)
	require.NoError(p, os.RemoveAll(filepath.Join(p.dir, name)))
	l.work()
	require.NotZero(p, p.start("", name), "%s has fetched no snapshot", name)
}

// Four members of the last release are upgraded one at a time and downgraded again, while clients write
// and read. Every member must complete checkpoints in every mix, also when no other member runs
// its release.
func TestRollingUpgrade(t *testing.T) {
	if *releasedPBFT == "" {
		t.Skip("needs the git history: run .ci/run upgrade")
	}
	p := newProcesses(t)
	for _, name := range members {
		p.programs[name] = *releasedPBFT
	}
	p.start("", members...)
	// Four clients with this pause need half of Timeout for a checkpoint period.
	// See pbft.Config.CheckpointBatches.
	l := startLoad(t, p.dir, 3*time.Minute, 40*time.Millisecond)
	p.awaitCheckpoints(l)
	restart := func(name, program string) {
		p.kill(name)
		l.work()
		p.programs[name] = program
		p.start("", name)
		p.awaitCheckpoints(l)
	}

	restart("a", "")
	p.replaceDisk("a", l) // a new member fetches the snapshot of old ones
	restart("b", "")
	restart("c", "")
	p.replaceDisk("d", l) // and an old member that of new ones
	p.awaitCheckpoints(l)
	restart("d", "")

	for _, name := range members {
		restart(name, *releasedPBFT)
	}
	l.check()
}
