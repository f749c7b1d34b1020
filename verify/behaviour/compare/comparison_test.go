package main

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/verify/behaviour/internal/report"
)

type costs = map[string]float64

// fakeSide returns a side whose even seeds are restarts, and whose odd seeds are outages.
func fakeSide(run func(seed int, random *rand.Rand) costs) side {
	return func(firstSeed, seeds, luck int) ([]report.Result, error) {
		var results []report.Result
		for seed := firstSeed; seed < firstSeed+seeds; seed++ {
			results = append(results, report.Result{
				Seed:      seed,
				Situation: []string{"restart", "outage"}[seed%2],
				Measures:  run(seed, rand.New(rand.NewPCG(uint64(seed), uint64(luck)))),
			})
		}
		return results, nil
	}
}

// failsWithChance returns a side in which a share of the runs has 100 failed calls.
func failsWithChance(share float64) side {
	return fakeSide(func(_ int, random *rand.Rand) costs {
		if random.Float64() < share {
			return costs{"failed": 100}
		}
		return costs{}
	})
}

// judge returns the summary of 200 seeds, and the printed verdict.
func judge(t *testing.T, firstSeed int, oldSide, newSide side, trades tradeList) (summary, string) {
	v, err := newComparison(oldSide, newSide, trades).judge(firstSeed, 200)
	require.NoError(t, err)
	var text strings.Builder
	v.print(&text, false)
	var sum summary
	sum.add(v)
	return sum, text.String()
}

func TestLossInOneSituationIsReportedWithItsSeed(t *testing.T) {
	newSide := fakeSide(func(seed int, _ *rand.Rand) costs {
		if seed == 77 {
			return costs{"lost_writes": 1}
		}
		return costs{"failed": 3, "wait_ms": 5}
	})
	sum, text := judge(t, 1, failsWithChance(0), newSide, nil)
	assert.Equal(t, summary{compared: 200, worse: 1}, sum)
	assert.Equal(t, "  WORSE: lost_writes in 1\n    seed 77: was 0, is 1: outage\n", text)
}

func TestLossInSomeRoundsIsReported(t *testing.T) {
	sum, text := judge(t, 1, failsWithChance(0.02), failsWithChance(0.3), nil)
	assert.Equal(t, summary{compared: 200, unsteady: 1}, sum)
	assert.True(t, sum.hasLosses())
	assert.Contains(t, text, "WORSE: failed in some rounds")
}

func TestGainIsNoLoss(t *testing.T) {
	sum, text := judge(t, 1, failsWithChance(1), failsWithChance(0), nil)
	assert.False(t, sum.hasLosses())
	assert.Equal(t, "  better: failed in 200\n", text)
}

func TestNoiseIsNoLoss(t *testing.T) {
	for family := range 300 {
		noisy := failsWithChance([]float64{0.05, 0.2, 0.5}[family%3])
		sum, text := judge(t, family*200, noisy, noisy, nil)
		require.False(t, sum.hasLosses(), text)
	}
}

func TestTradeHidesOnlyItsMeasuresInItsSituations(t *testing.T) {
	trades, err := parseTrades("lb.txt", restartTrade)
	require.NoError(t, err)
	newSide := fakeSide(func(seed int, _ *rand.Rand) costs {
		switch {
		case seed == 200:
			return costs{"dials": 50}
		case seed == 199 || seed%2 == 0:
			return costs{"failed": 50}
		}
		return costs{}
	})
	sum, text := judge(t, 1, failsWithChance(0), newSide, trades)
	assert.Equal(t, summary{compared: 200, worse: 2, traded: 99}, sum)
	assert.Contains(t, text, "seed 199: was 0, is 50: outage")
	assert.Contains(t, text, "seed 200: was 0, is 50: restart")
	assert.Contains(t, text, "accepted in 99: Restarts; the gain: outages cost less")
}

func TestCrashIsALossOnlyOnTheNewTree(t *testing.T) {
	crashes := fakeSide(func(seed int, _ *rand.Rand) costs {
		if seed == 5 {
			return costs{report.Crashed: 1}
		}
		return costs{}
	})
	sum, _ := judge(t, 1, failsWithChance(0), crashes, nil)
	assert.Equal(t, summary{compared: 200, worse: 1}, sum)

	sum, text := judge(t, 1, crashes, crashes, nil)
	assert.Equal(t, summary{compared: 199}, sum)
	assert.Contains(t, text, "not compared: seed 5")
}

func TestDifferentSituationsAreNotCompared(t *testing.T) {
	oldSide := failsWithChance(0)
	shifted := func(firstSeed, seeds, luck int) ([]report.Result, error) {
		return oldSide(firstSeed+1, seeds, luck)
	}
	_, err := newComparison(oldSide, shifted, nil).judge(1, 10)
	assert.ErrorContains(t, err, "seed 1 draws two situations")
}
