package main

import (
	"math"
	"regexp"
	"strings"
)

var mustStayZero = regexp.MustCompile(`^(crashed|stuck)$|wrong|lost|twice`)

// tolerance returns the share and the amount by which a measure may grow unnoticed.
func tolerance(measure string) (share, amount float64) {
	switch {
	case mustStayZero.MatchString(measure):
		return 0.2, 0
	case measure == "alloc_kb":
		return 0.5, 512
	case strings.HasSuffix(measure, "_ms"):
		return 0.25, 5
	case strings.HasSuffix(measure, "_pct"):
		return 0.1, 3
	}
	return 0.2, 3
}

// isWorse reports whether now is beyond the tolerance of was.
func isWorse(measure string, was, now float64) bool {
	share, amount := tolerance(measure)
	return now > was+share*math.Abs(was)+amount
}

// A tally counts the pairs of runs in which the new tree is beyond the tolerance, in each direction.
type tally struct{ worse, better int }

func (t *tally) add(measure string, p pair) {
	was, now := p.values(measure)
	if isWorse(measure, was, now) {
		t.worse++
	} else if isWorse(measure, now, was) {
		t.better++
	}
}

// deviations returns by how many standard deviations the worse runs outnumber the better ones, if
// both are equally likely. This is the sign test.
func (t tally) deviations() float64 {
	if t.worse == t.better {
		return 0
	}
	return float64(t.worse-t.better) / math.Sqrt(float64(t.worse+t.better))
}
