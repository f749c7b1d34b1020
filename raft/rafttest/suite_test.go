package rafttest_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/rafttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A test of a Storage calls Run, or runs single cases.
func ExampleCase() {
	for _, c := range rafttest.Cases()[:2] {
		fmt.Println(c.Name)
	}
	// Output:
	// NothingSavedIsTheZeroState
	// IdentityIsKept
}

// Each fault in a storage makes the cases fail that test for it.
func TestFaultsAreFound(t *testing.T) {
	for _, f := range faults() {
		t.Run(f.name, func(t *testing.T) {
			for name := range strings.FieldsSeq(f.found) {
				i := slices.IndexFunc(rafttest.Cases(), func(c rafttest.Case) bool { return c.Name == name })
				require.GreaterOrEqual(t, i, 0, "there is no case %s", name)
				if failures := runCase(t, rafttest.Cases()[i], f); len(failures) == 0 {
					t.Errorf("%s passes", name)
				}
			}
		})
	}
}

// Without a fault, the wrapped storage passes all cases.
func TestNoFault(t *testing.T) {
	none := fault{wrap: func(s raft.Storage) raft.Storage { return &faultyStorage{Storage: s} }}
	for _, c := range rafttest.Cases() {
		if failures := runCase(t, c, none); len(failures) > 0 {
			t.Errorf("%s fails: %s", c.Name, failures)
		}
	}
}

// No Node saves an entry twice, so a Storage may refuse that.
func TestIdentityCaseSavesNoEntryTwice(t *testing.T) {
	var indexes []uint64
	recording := saving("", "", func(b raft.Batch) raft.Batch {
		for _, e := range b.Entries {
			indexes = append(indexes, e.Index)
		}
		return b
	})
	i := slices.IndexFunc(rafttest.Cases(), func(c rafttest.Case) bool { return c.Name == "IdentityIsKept" })
	require.Empty(t, runCase(t, rafttest.Cases()[i], recording))
	require.IsIncreasing(t, indexes)
}

// runCase runs a case on a MemoryStorage with a fault, and returns the failures.
func runCase(t *testing.T, c rafttest.Case, f fault) []string {
	kept := map[string]raft.Storage{}
	return record(t, func(tb testing.TB) {
		c.Run(tb, func(dir string) (raft.Storage, error) {
			if kept[dir] == nil {
				kept[dir] = f.wrap(raft.NewMemoryStorage())
			}
			return kept[dir], nil
		})
	})
}

// A recorder is a testing.TB that records failures.
type recorder struct {
	testing.TB
	mu       sync.Mutex
	failures []string
}

func record(t *testing.T, f func(testing.TB)) []string {
	r := &recorder{TB: t}
	var wg sync.WaitGroup
	wg.Go(func() { f(r) }) // Fatalf ends this goroutine
	wg.Wait()
	return r.failures
}

func (r *recorder) Errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}
