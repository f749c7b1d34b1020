package placement

import (
	"math/bits"
	"slices"
)

// An OwnerSet is a bit set of positions in Group.owners.
type OwnerSet uint32

// Has reports whether owner i is in s.
func (s OwnerSet) Has(i int) bool { return s&(1<<i) != 0 }

// Len returns the number of owners.
func (s OwnerSet) Len() int { return bits.OnesCount32(uint32(s)) }

// A Group is the owners of some keys.
type Group struct {
	Owners []string // of both sides, sorted
	Sides  [Sides]OwnerSet
	Self   OwnerSet // this node; empty if it is no owner
}

// Filter returns the owners for which f returns true.
func (g *Group) Filter(f func(i int, name string) bool) (set OwnerSet) {
	for i, name := range g.Owners {
		if f(i, name) {
			set |= 1 << i
		}
	}
	return set
}

func newGroup(self string, owners [Sides][]string) *Group {
	g := &Group{Owners: Union(owners[Old], owners[New])}
	g.Self = g.Filter(func(_ int, name string) bool { return name == self })
	for side := range Sides {
		g.Sides[side] = g.Filter(func(_ int, name string) bool { return slices.Contains(owners[side], name) })
	}
	return g
}

// All returns the owners of both sides.
func (g *Group) All() OwnerSet { return g.Sides[Old] | g.Sides[New] }

// Names returns the names of some owners.
func (g *Group) Names(set OwnerSet) (names []string) {
	for i, name := range g.Owners {
		if set.Has(i) {
			names = append(names, name)
		}
	}
	return names
}

// Except returns the owners that are not in names.
func (g *Group) Except(names []string) OwnerSet {
	return g.Filter(func(_ int, name string) bool { return !slices.Contains(names, name) })
}

// HasClique reports whether chosen and some of the candidates form a clique for which enough
// returns true. In a clique, together returns true for every pair. HasClique has to try
// several subsets only shortly after a restart.
func HasClique(chosen, candidates OwnerSet, together func(i, j int) bool, enough func(OwnerSet) bool) bool {
	if !enough(chosen | candidates) {
		return false
	}
	if candidates == 0 {
		return true
	}
	i := bits.TrailingZeros32(uint32(candidates))
	rest := candidates &^ (1 << i)
	var withI OwnerSet
	for j := range bits.Len32(uint32(rest)) {
		if rest.Has(j) && together(i, j) {
			withI |= 1 << j
		}
	}
	return HasClique(chosen|1<<i, withI, together, enough) || HasClique(chosen, rest, together, enough)
}
