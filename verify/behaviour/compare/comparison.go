package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/parley-go/parley/verify/behaviour/internal/report"
)

// With equal trees, ten runs of one side all exceed ten runs of the other at most once in 184,756
// times, even without a tolerance. Five standard deviations occur once in three million times.
const (
	rounds      = 10  // the runs of a suspect on each side
	maxFindings = 10  // for each measure; further suspects are not repeated
	maxRepeated = 20  // the situations that are repeated to confirm a loss of the whole family
	suspicious  = 2.5 // standard deviations in the first round
	certain     = 5   // standard deviations in the other rounds
)

// A side runs a range of seeds against one tree.
type side func(firstSeed, seeds, luck int) ([]report.Result, error)

// A pair is one run of a situation against each tree.
type pair struct{ was, now report.Result }

func (p pair) values(measure string) (was, now float64) {
	return p.was.Measures[measure], p.now.Measures[measure]
}

func (p pair) isWorse(measure string) bool {
	was, now := p.values(measure)
	return isWorse(measure, was, now)
}

// A comparison judges one family. Each situation runs once on each side. A situation with a measure
// beyond its tolerance is a suspect, and is repeated with other luck.
type comparison struct {
	oldSide, newSide side
	trades           tradeList
	repeats          map[repeatKey]pair
}

type repeatKey struct{ seed, round int }

func newComparison(oldSide, newSide side, trades tradeList) *comparison {
	return &comparison{oldSide: oldSide, newSide: newSide, trades: trades, repeats: map[repeatKey]pair{}}
}

// judge compares a range of seeds.
func (c *comparison) judge(firstSeed, seeds int) (*verdict, error) {
	pairs, err := c.runRound(firstSeed, seeds, 0)
	if err != nil {
		return nil, err
	}
	v := &verdict{traded: map[*trade]map[int]bool{}}
	var compared []pair
	for _, p := range pairs {
		if p.was.Measures[report.Crashed] > 0 {
			v.skipped = append(v.skipped, p.was)
			continue
		}
		if p.now.Measures[report.Crashed] > 0 {
			v.crashes = append(v.crashes, p.now)
		} else if p.was.Situation != p.now.Situation {
			return nil, fmt.Errorf("seed %d draws two situations:\n%s\n%s", p.was.Seed, p.was.Situation, p.now.Situation)
		}
		compared = append(compared, p)
	}
	if len(compared) == 0 {
		return nil, errors.New("no situation runs to its end on the old tree")
	}
	v.compared = len(compared)
	for _, measure := range measuresOf(compared) {
		err := c.judgeMeasure(v, measure, compared)
		if err != nil {
			return nil, err
		}
	}
	return v, nil
}

func measuresOf(pairs []pair) []string {
	all := map[string]float64{}
	for _, p := range pairs {
		maps.Copy(all, p.was.Measures)
		maps.Copy(all, p.now.Measures)
	}
	return slices.Sorted(maps.Keys(all))
}

// judgeMeasure adds the gain or the loss of one measure to the verdict.
func (c *comparison) judgeMeasure(v *verdict, measure string, pairs []pair) error {
	var all, untraded tally
	var suspects []pair
	for _, p := range pairs {
		all.add(measure, p)
		t := c.trades.covering(measure, p.was.Situation)
		if t == nil {
			untraded.add(measure, p)
		}
		if !p.isWorse(measure) {
			continue
		}
		if t == nil {
			suspects = append(suspects, p)
		} else {
			v.addTraded(t, p.was.Seed)
		}
	}
	if all.deviations() < -suspicious {
		v.gains = append(v.gains, fmt.Sprint(measure, " in ", all.better))
	}

	findings, err := c.findSteadyLosses(measure, suspects)
	if err != nil {
		return err
	}
	if len(findings) > 0 {
		v.losses = append(v.losses, loss{measure: measure, findings: findings})
		return nil
	}
	if untraded.deviations() <= suspicious {
		return nil
	}
	l, err := c.repeatSuspects(measure, suspects[:min(len(suspects), maxRepeated)])
	if l.repeats.deviations() > certain {
		v.losses = append(v.losses, l)
	}
	return err
}

// findSteadyLosses returns the suspects whose best new run is worse than their worst old run.
func (c *comparison) findSteadyLosses(measure string, suspects []pair) ([]finding, error) {
	var findings []finding
	for _, first := range suspects {
		f := newFinding(measure, first)
		for round := 1; round < rounds && f.isSteady(); round++ {
			p, err := c.repeat(first.was.Seed, round)
			if err != nil {
				return nil, err
			}
			f.add(p)
		}
		if f.isSteady() {
			findings = append(findings, f)
		}
		if len(findings) == maxFindings {
			break
		}
	}
	return findings, nil
}

// repeatSuspects looks for a loss that shows in only some rounds of each situation. It does not count
// the first round, because that round has selected the suspects.
func (c *comparison) repeatSuspects(measure string, suspects []pair) (loss, error) {
	l := loss{measure: measure}
	for _, first := range suspects {
		f := newFinding(measure, first)
		for round := 1; round < rounds; round++ {
			p, err := c.repeat(first.was.Seed, round)
			if err != nil {
				return l, err
			}
			f.add(p)
			l.repeats.add(measure, p)
		}
		l.findings = append(l.findings, f)
	}
	return l, nil
}

// repeat runs one situation again. All measures share the result.
func (c *comparison) repeat(seed, round int) (pair, error) {
	key := repeatKey{seed, round}
	if p, ok := c.repeats[key]; ok {
		return p, nil
	}
	pairs, err := c.runRound(seed, 1, round)
	if err != nil {
		return pair{}, err
	}
	c.repeats[key] = pairs[0]
	return pairs[0], nil
}

// runRound runs both sides at the same time. Their luck differs, so that equal trees show the same
// noise as trees that use their random numbers in another order.
func (c *comparison) runRound(firstSeed, seeds, round int) ([]pair, error) {
	var was []report.Result
	var oldErr error
	var running sync.WaitGroup
	running.Go(func() { was, oldErr = c.oldSide(firstSeed, seeds, 2*round) })
	now, newErr := c.newSide(firstSeed, seeds, 2*round+1)
	running.Wait()
	if oldErr != nil || newErr != nil {
		return nil, errors.Join(oldErr, newErr)
	}
	pairs := make([]pair, seeds)
	for i := range pairs {
		pairs[i] = pair{was[i], now[i]}
	}
	return pairs, nil
}
