package sim

import (
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
)

// Seeds calls f with n seeds, one after the other, in subtests named "seed=1", "seed=2"
// and so on. It stops after the first one that fails, and logs the command that repeats
// it. If f calls Run, it must set Config.Seed to seed, or all subtests repeat one run.
//
// Two environment variables apply to all tests that use Seeds. SIM_SEEDS replaces n, and
// SIM_SEED is the first seed:
//
//	SIM_SEEDS=10000 go test ./...
func Seeds(t *testing.T, n int, f func(t *testing.T, seed uint64)) {
	t.Helper()
	first, err := firstSeed()
	if err != nil {
		t.Fatal(err)
	}
	count, err := uintFromEnv("SIM_SEEDS", uint64(max(n, 0)))
	if err != nil {
		t.Fatal(err)
	}
	if count == 0 {
		t.Fatalf("sim: Seeds was called with n = %d: must be at least 1", n)
	}
	process.searches.Add(1)
	defer emptyPools()
	defer process.searches.Add(-1)
	for i := range count {
		seed := first + i
		name := fmt.Sprintf("seed=%d", seed)
		if !t.Run(name, func(t *testing.T) { f(t, seed) }) {
			t.Logf("sim: seed %d failed, after %d passed. To repeat it, run\n\t%s", seed, i, replayCommand(t.Name()+"/"+name, seed))
			return
		}
	}
}

func firstSeed() (uint64, error) { return uintFromEnv("SIM_SEED", 1) }

// uintFromEnv returns the number in an environment variable, or preset if it is not set.
func uintFromEnv(name string, preset uint64) (uint64, error) {
	text := os.Getenv(name)
	if text == "" {
		return preset, nil
	}
	number, err := strconv.ParseUint(text, 10, 64)
	if err != nil || number == 0 {
		return 0, fmt.Errorf("sim: the environment variable %s is %q: must be a number from 1", name, text)
	}
	return number, nil
}

// replayCommand returns the command that repeats a test with one seed.
func replayCommand(test string, seed uint64) string {
	pkg := "."
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasSuffix(info.Path, ".test") {
		pkg = strings.TrimSuffix(info.Path, ".test")
	}
	levels := strings.Split(test, "/")
	for i, name := range levels {
		levels[i] = "^" + regexp.QuoteMeta(name) + "$"
	}
	pattern := strings.ReplaceAll(strings.Join(levels, "/"), "'", `'\''`)
	race := ""
	if raceEnabled {
		race = " -race"
	}
	return fmt.Sprintf("SIM_SEED=%d SIM_SEEDS=1 go test %s%s -count=1 -run '%s'", seed, pkg, race, pattern)
}
