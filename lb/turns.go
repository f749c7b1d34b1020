package lb

import (
	"math"
	"math/bits"
	"slices"
)

const (
	maxTurns       = 1 << 30 // of a round whose shares are fractions
	maxListedTurns = 1 << 16 // in the table of a round, unless there are very many backends
)

// A round is a sequence of turns, in which each backend has turns in proportion to its share.
// Each backend has an arc of a circle, with one place for each of its turns. The round walks
// around that circle in equal steps. So a long round needs no list of its turns.
type round struct {
	table []*backend // all turns, if the round is short

	length, first, step uint64
	arcs                []arc
	index               []int32 // for every 1<<shift places, the arc of the first one
	shift               int
}

// An arc is the places of a backend. It begins where the previous arc ends.
type arc struct {
	backend *backend
	end     uint64
}

// newRound returns the round for the shares. Equal shares give each backend one turn, in the given
// order. The turns of a backend with a larger share are spread evenly over the round. random
// selects the first turn.
func newRound(backends []*backend, shares []float64, random uint64) round {
	r := round{arcs: make([]arc, len(backends)), step: 1}
	for i, count := range turnCounts(shares) {
		r.length += uint64(count)
		r.arcs[i] = arc{backends[i], r.length}
	}
	r.first = random % r.length
	if int(r.length) > len(backends) {
		r.step = uint64(goldenStep(int(r.length)))
	}
	// Rounding may add a turn for each backend. Fractions get no longer table, because a slow
	// start changes them often.
	listed := shortRound(len(backends)) + len(backends)
	if areWhole(shares) {
		listed = max(listed, maxListedTurns)
	}
	r.buildIndex()
	if int(r.length) <= listed {
		r.buildTable()
	}
	return r
}

// buildTable lists all turns, so that at is a little faster.
func (r *round) buildTable() {
	r.table = make([]*backend, r.length)
	for turn := range r.table {
		r.table[turn] = r.walk(uint32(turn))
	}
}

// buildIndex makes the index so fine that a search seldom passes an arc.
func (r *round) buildIndex() {
	r.shift = bits.Len64(r.length / uint64(16*len(r.arcs)))
	r.index = make([]int32, (r.length-1)>>r.shift+1)
	var found int32
	for i := range r.index {
		found = r.search(found, uint64(i)<<r.shift)
		r.index[i] = found
	}
}

// search returns the arc that has a place. That arc must not be before from.
func (r *round) search(from int32, place uint64) int32 {
	for r.arcs[from].end <= place {
		from++
	}
	return from
}

// at returns the backend of a turn. After its last turn, the round begins again.
func (r *round) at(turn uint32) *backend {
	if len(r.table) > 0 {
		return r.table[turn%uint32(len(r.table))]
	}
	return r.walk(turn)
}

// walk is at without the table.
func (r *round) walk(turn uint32) *backend {
	place := (r.first + uint64(turn)*r.step) % r.length
	return r.arcs[r.search(r.index[place>>r.shift], place)].backend
}

// shortRound returns a length of a round for n backends that is quick to list, and enough for
// shares of a similar size.
func shortRound(n int) int { return max(1024, min(64*n, maxListedTurns), 8*n) }

func areWhole(shares []float64) bool {
	return !slices.ContainsFunc(shares, func(share float64) bool { return share != math.Trunc(share) })
}

// turnCounts returns whole numbers in proportion to the shares. They are exact if the shares
// are whole numbers. Otherwise they are rounded, and the smallest share has at least one turn.
func turnCounts(shares []float64) []int {
	counts := make([]int, len(shares))
	total, divisor := 0.0, 0
	for i, share := range shares {
		total += share
		counts[i] = int(share)
		divisor = gcd(counts[i], divisor)
	}
	if areWhole(shares) {
		for i := range counts {
			counts[i] /= divisor
		}
		return counts
	}
	length := max(float64(shortRound(len(shares))), min(total/slices.Min(shares), maxTurns))
	for i, share := range shares {
		counts[i] = max(1, int(math.Round(share*(length/total))))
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
	for step := max(1, middle-8); step < n && (step <= middle+8 || smallest == math.MaxInt); step++ {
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
