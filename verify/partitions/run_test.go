package partitions

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport/sim"
)

var runAll = flag.Bool("all", false, "run all patterns instead of a sample")

// sample has the names of the patterns that run by default.
var sample = []string{
	"3_nodes:ab",                // one link
	"3_nodes:a>b,a>c",           // a mute node
	"3_nodes:b>a,c>a",           // a deaf node
	"3_nodes:a>b,c>a,b>c",       // a ring that works in one direction
	"5_nodes:ac,ad,bc,bd",       // the link between two of three zones
	"5_nodes:ab,ac,ad",          // a node with one link
	"5_nodes:ab,ac,ad,bc,bd,cd", // a star
}

const (
	faultLength = 100 * time.Second // gossip shrinks its size after 30 s, and detects an isolation after 60 s
	healTime    = 30 * time.Second
)

// A rule is one of those in the package comment.
type rule string

const (
	readyServes     rule = "a node that passes its probe serves"
	oneHolder       rule = "no lease has two holders"
	removedNoQuorum rule = "a removed member has no quorum"
	readyIsFresh    rule = "a ready cache returns no invalidated value"
	allHeals        rule = "all heals"
)

// A run is one pattern with one seed.
type run struct {
	*sim.World
	pattern pattern
	names   []string // by their places in the pattern
	ctx     context.Context
	cancel  context.CancelFunc
	tasks   sync.WaitGroup

	requests atomic.Int64 // gives each request its own lease

	mu         sync.Mutex
	violations map[rule]string // the first of each rule
}

// eachPattern calls f for each pattern and seed, and reports the rules that f has found broken.
func eachPattern(t *testing.T, f func(r *run)) {
	var mu sync.Mutex
	runs, broken := 0, map[rule]int{}
	t.Cleanup(func() { t.Logf("%d runs; with a broken rule: %v", runs, broken) })
	for _, p := range chosenPatterns(t) {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
				violations := runPattern(t, p, seed, f)
				mu.Lock()
				defer mu.Unlock()
				runs++
				for _, rule := range slices.Sorted(maps.Keys(violations)) {
					broken[rule]++
					t.Errorf("%s: %s", rule, violations[rule])
				}
			})
		})
	}
}

func chosenPatterns(t *testing.T) []pattern {
	if *runAll {
		return allPatterns()
	}
	chosen := slices.DeleteFunc(allPatterns(), func(p pattern) bool { return !slices.Contains(sample, p.String()) })
	require.Len(t, chosen, len(sample))
	return chosen
}

func runPattern(t *testing.T, p pattern, seed uint64, f func(r *run)) map[rule]string {
	r := &run{pattern: p, violations: map[rule]string{}}
	sim.Run(t, sim.Config{Seed: seed, Trace: 1}, func(w *sim.World) {
		r.World = w
		for _, i := range w.Rand("places", p.String()).Perm(p.nodes) {
			r.names = append(r.names, fmt.Sprint("n", i))
		}
		r.ctx, r.cancel = context.WithCancel(context.Background())
		defer r.tasks.Wait()
		defer r.cancel()
		f(r)
	})
	return r.violations
}

// breakLinks lets the pattern last for faultLength, and then gives the nodes healTime.
func (r *run) breakLinks() {
	time.Sleep(5 * time.Second)
	for _, l := range r.pattern.broken {
		r.Cut(r.names[l.from], r.names[l.to])
	}
	time.Sleep(faultLength)
	r.Heal()
	time.Sleep(healTime)
}

// repeat calls f after each pause, until the run ends.
func (r *run) repeat(pause time.Duration, f func()) {
	r.tasks.Go(func() {
		for wait.Slept(r.ctx, pause) {
			f()
		}
	})
}

// violate records that the node at a place has broken a rule.
func (r *run) violate(broken rule, place int, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.violations[broken] == "" && r.ctx.Err() == nil {
		r.violations[broken] = fmt.Sprintf("at %v, %c (%s) ", r.Elapsed(), 'a'+place, r.names[place]) + fmt.Sprintf(format, args...)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
