package behaviour

// This file runs the situations of a family, and prints their costs for the command compare. That
// command sets BEHAVIOUR_ONLY to a regular expression that selects families, BEHAVIOUR_SEED to the
// first seed, BEHAVIOUR_SEEDS to the number of seeds, and BEHAVIOUR_ROUND to a number that changes
// the luck within a situation. With BEHAVIOUR_LIST, the families only print their names.

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/verify/behaviour/internal/report"
)

// situationLimit is the real time after which a situation counts as crashed.
const situationLimit = 2 * time.Minute

// A situation is drawn from a seed. Draw all of it before anything runs, on one goroutine, so that
// both trees meet the same one. The methods that record may be called from any goroutine.
type situation struct {
	*rand.Rand
	Seed  int
	Inner uint64 // differs between rounds: use it to seed the simulator, jitter and loss

	mu         sync.Mutex
	words      []string
	measures   map[string]float64
	allocScale float64 // see allocPerServedCall
}

// situations runs a family in a synctest bubble, once for each seed. It adds the measure stuck,
// which is 1 if goroutines stay blocked.
func situations(t *testing.T, family string, seeds int, run func(*testing.T, *situation)) {
	simulatedSituations(t, family, seeds, func(t *testing.T, s *situation) {
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			// The panic of synctest has no exported type. Any other panic counts as a crash.
			if !strings.HasPrefix(fmt.Sprint(p), "deadlock") {
				panic(p)
			}
			s.cost("stuck", 1)
		}()
		synctest.Test(t, func(t *testing.T) { run(t, s) })
	})
}

// simulatedSituations runs a family that starts the simulator itself.
func simulatedSituations(t *testing.T, family string, seeds int, run func(*testing.T, *situation)) {
	runFamily(t, report.Family{Name: family, Seeds: seeds}, run)
}

// realSituations runs a family in real time. The load of the machine can change its measures, so
// the sample that decides what lands leaves it out.
func realSituations(t *testing.T, family string, seeds int, run func(*testing.T, *situation)) {
	runFamily(t, report.Family{Name: family, Seeds: seeds, RealTime: true}, run)
}

// runFamily prints the result of each selected seed of a family.
func runFamily(t *testing.T, family report.Family, run func(*testing.T, *situation)) {
	only, isSet := os.LookupEnv("BEHAVIOUR_ONLY")
	if !isSet {
		t.Skip("only .ci/run behaviour runs the situations")
	}
	if !regexp.MustCompile(only).MatchString(family.Name) {
		return
	}
	family.FirstSeed = setting(t, "BEHAVIOUR_SEED", 1)
	family.Seeds = setting(t, "BEHAVIOUR_SEEDS", family.Seeds)
	if os.Getenv("BEHAVIOUR_LIST") != "" {
		printLine(t, report.Line{Family: &family})
		return
	}
	for i := range family.Seeds {
		result := runSituation(t, family.Name, family.FirstSeed+i, run)
		printLine(t, report.Line{Result: &result})
	}
}

// runSituation adds the measure alloc_kb, and the measure crashed if the test fails.
func runSituation(t *testing.T, family string, seed int, run func(*testing.T, *situation)) report.Result {
	name := fnv.New64a()
	name.Write([]byte(family))
	s := &situation{
		Rand:       rand.New(rand.NewPCG(uint64(seed), name.Sum64())),
		Seed:       seed,
		Inner:      uint64(seed)<<20 + uint64(setting(t, "BEHAVIOUR_ROUND", 0)),
		measures:   map[string]float64{},
		allocScale: 1,
	}
	watchdog := time.AfterFunc(situationLimit, func() { panic("the situation does not end") })
	defer watchdog.Stop()

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	passed := t.Run(fmt.Sprint(family, "/", seed), func(t *testing.T) { run(t, s) })
	runtime.ReadMemStats(&after)
	if !passed {
		s.cost(report.Crashed, 1)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.measures["alloc_kb"] = s.allocScale * float64((after.TotalAlloc-before.TotalAlloc)>>10)
	return report.Result{Seed: seed, Situation: strings.Join(s.words, "; "), Measures: maps.Clone(s.measures)}
}

func printLine(t *testing.T, line report.Line) {
	text, err := json.Marshal(line)
	require.NoError(t, err)
	fmt.Printf("%s%s\n", report.Prefix, text)
}

// setting returns the number in an environment variable.
func setting(t *testing.T, name string, otherwise int) int {
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	require.NoError(t, err, "%s must be a whole number", name)
	return n
}

// say adds words to the description. They must depend on the seed alone.
func (s *situation) say(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.words = append(s.words, fmt.Sprintf(format, args...))
}

// cost adds to a measure. Lower is better, and a measure that is left out is zero.
// The package comment says how the name selects the tolerance.
func (s *situation) cost(name string, value float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measures[name] += value
}

// peak raises a measure to value.
func (s *situation) peak(name string, value float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measures[name] = max(s.measures[name], value)
}

// allocPerServedCall makes alloc_kb the allocation for each served call, times the number of all calls.
// Otherwise a tree that rejects calls would seem cheaper than one that serves them.
func (s *situation) allocPerServedCall(served, all int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allocScale = float64(all) / float64(max(served, 1))
}

// between draws evenly from lo to hi, both included.
func (s *situation) between(lo, hi int) int { return lo + s.IntN(hi-lo+1) }

// size draws from lo to hi, both included and positive, evenly over the orders of magnitude.
func (s *situation) size(lo, hi int) int {
	return min(hi, int(float64(lo)*math.Pow(float64(hi+1)/float64(lo), s.Float64())))
}

// span is size for whole milliseconds.
func (s *situation) span(lo, hi time.Duration) time.Duration {
	return time.Duration(s.size(int(lo.Milliseconds()), int(hi.Milliseconds()))) * time.Millisecond
}

func (s *situation) chance(p float64) bool { return s.Float64() < p }

func pick[T any](s *situation, from ...T) T { return from[s.IntN(len(from))] }

// mostly draws usual two times in three, and otherwise one of the others.
func mostly[T any](s *situation, usual T, others ...T) T {
	if s.chance(2.0 / 3) {
		return usual
	}
	return pick(s, others...)
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// percentile returns the p-th of 100 parts of the durations in milliseconds, or zero if there are none.
func percentile(of []time.Duration, p int) float64 {
	if len(of) == 0 {
		return 0
	}
	return ms(slices.Sorted(slices.Values(of))[(len(of)-1)*p/100])
}
