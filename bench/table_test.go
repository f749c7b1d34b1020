package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTableFromBenchmarkOutput(t *testing.T) {
	results, err := parse(`goos: linux
BenchmarkOwner/nodes=10/impl=peer-2     100  57.0 ns/op   8 B/op  1 allocs/op  1.26 max/mean
BenchmarkOwner/nodes=10/impl=parley-2   100  10.0 ns/op   0 B/op  0 allocs/op  1.05 max/mean
BenchmarkOwner/nodes=10/impl=peer-2     100  60.0 ns/op   8 B/op  1 allocs/op  1.26 max/mean
BenchmarkOwner/nodes=10/impl=parley-2   100  30.0 ns/op   0 B/op  0 allocs/op  1.05 max/mean
BenchmarkOwner/nodes=10/impl=peer#02-2  100  56.0 ns/op   8 B/op  1 allocs/op  1.26 max/mean
BenchmarkOwner/nodes=10/impl=parley-2   100  14.0 ns/op   0 B/op  0 allocs/op  1.05 max/mean
BenchmarkCalls/c=64/impl=parley-2       100  2000 ns/op   500000 calls/s  5 p50-µs  14100 p99-µs  3.5 cpu-µs/op
BenchmarkCalls/c=64/impl=peer-2         100  20000 ns/op  50000 calls/s  50 p50-µs  900 p99-µs  40 cpu-µs/op
BenchmarkMerge/nodes=10/impl=parley-2   100  10 ns/op     2 loads/op
BenchmarkMerge/nodes=10/impl=peer-2     100  1150000000 ns/op   0 loads/op
BenchmarkBareDisk/files=1/impl=fdatasync-2  100  300 ns/op
BenchmarkMoves/nodes=10/impl=parley-2   100  20000 ns/op  1.1 moved/ideal
BenchmarkMoves/nodes=10/impl=peer-2     100  300000 ns/op  0.1 moved/ideal
PASS`)
	require.NoError(t, err)
	var b strings.Builder
	writeTables(&b, results, map[string]string{"Calls": "The callers wait.\n"})
	got := b.String()
	require.Contains(t, got, "## Owner\n\n| | unit | parley | peer | lead |\n")
	require.Contains(t, got, "| nodes=10 | time | **14 ns** | 57 ns | 4× (2–5.7) |\n")
	require.Contains(t, got, "| nodes=10 | max/mean | **1.05** | 1.26 | 1.2× (1.2–1.2) |\n")
	require.Contains(t, got, "## Calls\n\nThe callers wait.\n\n| | unit | parley | peer | lead |\n|---|---|---:|---:|---:|\n"+
		"| c=64 | calls/s | **500k** (3.5 µs) | 50k (40 µs) | 10× (one value) |\n| c=64 | p99 | 14.1 ms | **900 µs** | 0.064× (one value) |\n\n",
		"a case with a rate shows only the rate with its processor time, and the 99th percentile")
	require.Contains(t, got, "| nodes=10 | moved/ideal | **1.1** | 0.1 |  |\n")
	require.Contains(t, got, "| nodes=10 | time | **20 µs** | 300 µs | 15× (one value) |\n")
	require.Contains(t, got, "| nodes=10 | time | **10 ns** | 1.15 s |  |\n", "there is no lead above 100")
	require.Contains(t, got, "| nodes=10 | loads/op | 2 | **0** |  |\n", "there is no lead of 0")
	require.NotContains(t, got, "allocs/op")
	require.NotContains(t, got, "BareDisk", "a table needs our column")
}

func TestALogBetweenNameAndValuesLosesNoResult(t *testing.T) {
	results, err := parse("BenchmarkPut/n=1/impl=peer-2 \t2026/01/02 10:00:00 elected\n3 nodes are up\n     100\t 57 ns/op\t 2 op/s\n")
	require.NoError(t, err)
	require.Equal(t, []result{{"Put", "n=1", column{impl: "peer"}, map[string][]float64{"ns/op": {57}, "op/s": {2}}}}, results)
}

func TestAWeakerColumnIsShownButDoesNotCount(t *testing.T) {
	results, err := parse(`
BenchmarkAppend/n=1/impl=lazy/without=a_sync-2  1  900 op/s
BenchmarkAppend/n=1/impl=peer-2                 1  100 op/s
BenchmarkAppend/n=1/impl=parley-2               1  200 op/s
BenchmarkAppend/n=2/impl=lazy/without=a_sync-2  1  900 op/s
BenchmarkAppend/n=2/impl=parley-2               1  200 op/s`)
	require.NoError(t, err)
	var b strings.Builder
	writeTables(&b, results, nil)
	require.Contains(t, b.String(), "| | unit | parley | peer | *lazy, without a sync* | lead |\n")
	require.Contains(t, b.String(), "| n=1 | op/s | **200** | 100 | 900 | 2× (one value) |\n")
	require.Contains(t, b.String(), "| n=2 | op/s | **200** | | 900 |  |\n")
}

func TestASettingHasALeadOfItsOwn(t *testing.T) {
	results, err := parse(`
BenchmarkPut/n=1/impl=parley-2           1  50 op/s   7 failures
BenchmarkPut/n=1/impl=parley/with=N=2-2  1  300 op/s  0 failures
BenchmarkPut/n=1/impl=peer-2             1  100 op/s  0 failures`)
	require.NoError(t, err)
	var b strings.Builder
	writeTables(&b, results, nil)
	require.Equal(t, `
## Put

| | unit | parley | parley with N=2 | peer | lead | lead with N=2 |
|---|---|---:|---:|---:|---:|---:|
| n=1 | op/s | 50 | **300** | 100 | 0.5× (one value) | 3× (one value) |
| n=1 | failures | 7 | **0** | **0** |  |  |
`, b.String())
}

func TestALeadIsATieIfItsRangeIncludesOne(t *testing.T) {
	for _, c := range []struct {
		dividends, divisors []float64
		want                string
	}{
		{[]float64{20, 30, 9}, []float64{10, 10, 10}, "tie: 2× (0.9–3)"},
		{[]float64{5, 5, 5}, []float64{5, 5, 5}, "tie: 1× (1–1)"},
		{[]float64{20, 40, 80}, []float64{10, 20, 40}, "2× (2–2)"}, // the machine has changed, and the ratio has not
		{[]float64{1004, 1020, 1100}, []float64{1000, 1000, 1000}, "1.02× (1.004–1.1)"},
		{[]float64{998, 900, 500}, []float64{1000, 1000, 1000}, "0.9× (0.5–0.998)"},
		{[]float64{0, 4, 4, 4, 4}, []float64{0, 0, 2, 2, 2}, "tie: 2× (1–∞)"},
	} {
		require.Equal(t, c.want, describeLead(c.dividends, c.divisors))
	}
	lead, isTie := readLead("tie: 0.9× (0.5–1.2)")
	require.InDelta(t, 0.9, lead, 0)
	require.True(t, isTie)
}

func TestRoundingNeverPrintsAnExponent(t *testing.T) {
	require.Equal(t, "1 µs", duration(999.7))
	require.Equal(t, "1000", number(999.7))
	require.Equal(t, "1M", number(999_700))
}

func TestBenchmarkNamesAreChecked(t *testing.T) {
	_, err := parse("BenchmarkOwner/nodes=10-2 100 57 ns/op")
	require.ErrorContains(t, err, "impl=")
}
