package lb

import (
	"math"
	"slices"
)

// The length of a round is limited to maxTurns, or to turnsPerBackend for each backend if that
// is more. A round grows up to maxFineTurns if the smallest share would otherwise be rounded badly.
const (
	maxTurns        = 1 << 16
	turnsPerBackend = 8
	maxFineTurns    = 1 << 20
	minFineTurns    = 8 // of a weight that is rounded, so that its error is at most a sixteenth
)

// newTurns returns one round of turns, in which each backend has turns in proportion to its
// share. Equal shares give each backend one turn, in the given order. The turns of a backend
// with a larger share are spread evenly over the round. random selects the first turn.
func newTurns(backends []*backend, shares []float64, random uint64) []*backend {
	counts := turnCounts(shares)
	var grouped []*backend // all turns of the first backend, then all of the second, ...
	for i, count := range counts {
		for range count {
			grouped = append(grouped, backends[i])
		}
	}
	total := len(grouped)
	step := 1
	if total > len(backends) {
		step = goldenStep(total)
	}
	turns := make([]*backend, total)
	next := int(random % uint64(total))
	for i := range turns {
		turns[i] = grouped[next]
		next = (next + step) % total
	}
	return turns
}

// turnCounts returns whole numbers in proportion to the shares. They are exact if the shares
// are whole numbers and the round is not too long. Otherwise they are rounded, to at least 1.
func turnCounts(shares []float64) []int {
	limit := float64(max(maxTurns, turnsPerBackend*len(shares)))
	counts := make([]int, len(shares))
	total, whole, divisor := 0.0, true, 0
	for i, share := range shares {
		total += share
		counts[i] = int(share)
		whole = whole && share == math.Trunc(share)
		divisor = gcd(counts[i], divisor)
	}
	if whole && total <= limit*float64(divisor) {
		for i := range counts {
			counts[i] /= divisor
		}
		return counts
	}
	scale := min(limit, max(1024, 64*float64(len(shares)))) / total
	fineScale := 1 / slices.Min(shares) // fractions change often during a slow start, so one turn is enough
	if whole {
		fineScale = min(minFineTurns*fineScale, 1/float64(divisor))
	}
	scale = max(scale, min(fineScale, maxFineTurns/total))
	for i, share := range shares {
		counts[i] = max(1, int(math.Round(share*scale)))
	}
	return counts
}

// goldenStep returns a number near n divided by the golden ratio that has no common divisor with n.
// A walk around a circle of n places with this step visits every place once. Its visits to
// any part of the circle are spread evenly. They are spread best if the continued fraction
// of n/step has only small partial quotients, as that of the golden ratio does.
func goldenStep(n int) int {
	best, smallest := 1, math.MaxInt
	middle := int(math.Round(float64(n) / math.Phi))
	for step := max(1, middle-8); step <= min(n-1, middle+8); step++ {
		if quotient := largestPartialQuotient(n, step); quotient < smallest {
			best, smallest = step, quotient
		}
	}
	return best
}

// largestPartialQuotient returns the largest number in the continued fraction of a/b, or
// math.MaxInt if a and b have a common divisor.
func largestPartialQuotient(a, b int) (largest int) {
	for b != 0 {
		largest = max(largest, a/b)
		a, b = b, a%b
	}
	if a != 1 {
		return math.MaxInt
	}
	return largest
}

// gcd returns the greatest common divisor.
func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
