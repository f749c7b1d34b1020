package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	runOfA = "BenchmarkA/n=1/impl=parley-2 1 10 ns/op\nBenchmarkA/n=1/impl=peer-2 1 20 ns/op\n"
	runOfB = "BenchmarkB/n=1/impl=parley-2 1 10 ns/op\n"

	peerFails   = "--- FAIL: BenchmarkA/n=2/impl=peer\n--- FAIL: BenchmarkA\n"
	parleyFails = "--- FAIL: BenchmarkA/n=2/impl=parley\n--- FAIL: BenchmarkA\n"
)

func TestOnlyTablesThatLackRunsAreRepeated(t *testing.T) {
	var patterns []string
	m, err := plan{bench: "./n=1", count: 3}.repeat(func(pattern string) (string, error) {
		patterns = append(patterns, pattern)
		if len(patterns) == 1 {
			return runOfA + strings.Repeat(runOfB, 3), nil
		}
		return runOfA, nil
	})
	require.NoError(t, err)
	require.Equal(t, []string{"./n=1", "^Benchmark(A)$/n=1", "^Benchmark(A)$/n=1"}, patterns)
	require.Len(t, m.results, 3)
	for _, r := range m.results {
		require.Equal(t, 3, r.runs())
	}
}

func TestAPassIsRepeatedIfAPeerFails(t *testing.T) {
	passes := 0
	m, err := plan{bench: ".", count: 2}.repeat(func(string) (string, error) {
		passes++
		if passes == 2 {
			return runOfA + peerFails, errors.New("exit status 1")
		}
		return runOfA, nil
	})
	require.NoError(t, err)
	require.Equal(t, 3, passes)
	require.Equal(t, []string{"A/n=2/impl=peer"}, m.failures)
	require.Equal(t, 2, m.results[0].runs())
}

func TestABrokenBenchmarkEndsItsSection(t *testing.T) {
	broken := errors.New("broken")
	for output, want := range map[string]int{peerFails: 3, parleyFails: 1, parleyFails + peerFails: 1, "panic": 1} {
		passes := 0
		_, err := plan{bench: ".", count: 7}.repeat(func(string) (string, error) {
			passes++
			return output, broken
		})
		require.ErrorIs(t, err, broken)
		require.Equal(t, want, passes, output)
	}
}

// Such a run would otherwise replace a section of the page with an empty one.
func TestARunWithoutBenchmarksIsAnError(t *testing.T) {
	_, err := plan{bench: ".", count: 7}.repeat(func(string) (string, error) { return "PASS\n", nil })
	require.ErrorContains(t, err, "no benchmark has run")
}

func TestTheTimeOfABareSyncIsMeasured(t *testing.T) {
	var times syncTimes
	require.NoError(t, times.sample())
	require.Len(t, times, 1)
	require.Contains(t, syncTimes{3e5, 1e5, 2e6}.sentence(), "300 µs (100 µs to 2 ms in 3 samples")
	require.Subset(t, benchFolders(), foldersThatSync)
}

func TestAWrapperStartsTheBenchmarks(t *testing.T) {
	p := plan{benchtime: "1x", count: 5}
	plain := p.command("program", "folder", "Put")
	require.Equal(t, []string{"program", "-test.run=^$", "-test.benchmem", "-test.bench=Put", "-test.benchtime=1x"}, plain.Args)
	p.wrapper = []string{"tracer", "-f"}
	wrapped := p.matching("Put").command("program", "folder", "Put")
	require.Equal(t, append([]string{"tracer", "-f"}, plain.Args...), wrapped.Args)
	require.Equal(t, "folder", wrapped.Dir)
	require.Contains(t, wrapped.Env, "BENCH_RUNS=5")
}
