// Package behaviour runs seeded situations and prints what each one cost. It asserts nothing:
// behaviour-kept builds it against a release and against the checkout, and compares the two.
//
// BEHAVIOUR_SEED is the first seed, BEHAVIOUR_SEEDS their number, and BEHAVIOUR_ONLY a regular
// expression that selects families. BEHAVIOUR_ROUND changes the luck within a situation.
package behaviour

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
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
)

// A situation is drawn from a seed. Draw all of it before anything runs, on one goroutine, so that
// both trees meet the same one. The methods that record may be called from any goroutine.
type situation struct {
	*rand.Rand
	Seed  int
	Inner uint64 // differs between rounds: use it to seed the simulator, jitter and loss

	mu       sync.Mutex
	words    []string
	measures map[string]float64
}

// situations runs a family on virtual time, once for each seed. Seeds is its default number of seeds.
// It adds the measures alloc_kb, and stuck if goroutines stay blocked for ever.
func situations(t *testing.T, family string, seeds int, run func(*testing.T, *situation)) {
	realSituations(t, family, seeds, func(t *testing.T, s *situation) {
		defer func() {
			if p := recover(); p != nil {
				if !strings.Contains(fmt.Sprint(p), "deadlock") {
					panic(p)
				}
				s.cost("stuck", 1)
			}
		}()
		s.cost("stuck", 0)
		synctest.Test(t, func(t *testing.T) { run(t, s) })
	})
}

// realSituations is situations without a synctest bubble.
func realSituations(t *testing.T, family string, seeds int, run func(*testing.T, *situation)) {
	only, isSet := os.LookupEnv("BEHAVIOUR_ONLY")
	if !isSet {
		t.Skip("only .ci/run behaviour runs the situations")
	}
	if !regexp.MustCompile(only).MatchString(family) {
		return
	}
	first, count := setting("BEHAVIOUR_SEED", 1), setting("BEHAVIOUR_SEEDS", seeds)
	if os.Getenv("BEHAVIOUR_LIST") != "" {
		fmt.Println("FAMILY", family, first, count)
		return
	}
	name := fnv.New64a()
	name.Write([]byte(family))
	for seed := first; seed < first+count; seed++ {
		s := &situation{
			Rand: rand.New(rand.NewPCG(uint64(seed), name.Sum64())), Seed: seed,
			Inner: uint64(seed)<<20 + uint64(setting("BEHAVIOUR_ROUND", 0)), measures: map[string]float64{},
		}
		watchdog := time.AfterFunc(2*time.Minute, func() { panic("the situation does not end") })
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		t.Run(fmt.Sprint(family, "/", seed), func(t *testing.T) { run(t, s) })
		runtime.ReadMemStats(&after)
		watchdog.Stop()
		s.cost("alloc_kb", float64((after.TotalAlloc-before.TotalAlloc)>>10))
		s.mu.Lock()
		line, err := json.Marshal(map[string]any{"family": family, "seed": seed, "situation": strings.Join(s.words, "; "), "measures": s.measures})
		s.mu.Unlock()
		if err != nil {
			t.Fatal(err)
		}
		fmt.Printf("MEASURE %s\n", line)
	}
}

func setting(name string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil {
		return n
	}
	return otherwise
}

// say adds words to the description. They must depend on the seed alone.
func (s *situation) say(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.words = append(s.words, fmt.Sprintf(format, args...))
}

// cost adds to a measure. Lower is better, and a measure that is left out is zero.
// The name chooses the tolerance: see tolerance in compare/main.go.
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
