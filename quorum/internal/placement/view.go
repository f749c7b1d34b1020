package placement

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/parley-go/parley/ring"
)

// A View is a membership with the tables that one node needs. It never changes.
type View struct {
	Membership
	ID      ID
	tables  [Sides]*table
	Members []string               // of both sides, sorted
	Groups  []*Group               // each one once
	ranges  []keyRange             // cover all hashes, in ascending order
	Shared  map[string][]ring.Span // by peer: the hashes that both it and this node own
	Foreign []ring.Span            // the hashes that this node does not own
}

// A keyRange begins after the previous one.
type keyRange struct {
	end   uint64
	group *Group
}

// A table has the owners of all hashes in one epoch. It never changes.
type table struct {
	ends   []uint64   // of spans, in ascending order
	owners [][]string // of each span, sorted
}

// Normalized returns e with its nodes sorted and their weights filled in, and its ring.
func (e Epoch) Normalized(virtualNodes int) (Epoch, *ring.Ring, error) {
	// Release 2 may have stored names with white space around them.
	r, err := ring.New(ring.Config{VirtualNodes: virtualNodes, DisableSpaceCheck: true}, e.Nodes...)
	if err != nil {
		return e, nil, fmt.Errorf("epoch %d: %w", e.Number, err)
	}
	return Epoch{e.Number, slices.Collect(r.Nodes())}, r, nil
}

// place sets the table of one side. It reuses one of v or of previous if it can.
func (v *View) place(side int, previous *View) error {
	for _, known := range []*View{v, previous} {
		for i, p := range known.tables {
			if p != nil && known.VirtualNodes == v.VirtualNodes && known.Epochs[i].Equal(v.Epochs[side]) {
				v.tables[side] = p
				return nil
			}
		}
	}
	_, r, err := v.Epochs[side].Normalized(v.VirtualNodes)
	if err != nil {
		return err
	}
	p := &table{}
	for span, names := range r.Snapshot().Spans(v.N) {
		owners := Union(names, nil)
		if last := len(p.ends) - 1; last >= 0 && slices.Equal(p.owners[last], owners) {
			p.ends[last] = span.End
		} else {
			p.ends, p.owners = append(p.ends, span.End), append(p.owners, owners)
		}
	}
	v.tables[side] = p
	return nil
}

// NewView returns the view of the node self. previous may be empty.
func NewView(self string, m Membership, previous *View) (*View, error) {
	v := &View{
		Membership: m, ID: m.ID(), Shared: map[string][]ring.Span{},
		Members: Union(m.Epochs[Old].Names(), m.Epochs[New].Names()),
	}
	if err := cmp.Or(v.place(Old, previous), v.place(New, previous)); err != nil {
		return nil, err
	}
	groups := map[[Sides][MaxReplicas]string]*Group{}
	start := uint64(0)
	for _, end := range Union(v.tables[Old].ends, v.tables[New].ends) {
		var names [Sides][]string
		var key [Sides][MaxReplicas]string
		for side, p := range v.tables {
			i, _ := slices.BinarySearch(p.ends, end)
			names[side] = p.owners[i]
			copy(key[side][:], names[side])
		}
		if groups[key] == nil {
			groups[key] = newGroup(self, names)
			v.Groups = append(v.Groups, groups[key])
		}
		v.addRange(ring.Span{Start: start, End: end}, groups[key])
		start = end + 1
	}
	return v, nil
}

func (v *View) addRange(span ring.Span, g *Group) {
	v.ranges = append(v.ranges, keyRange{span.End, g})
	if g.Self == 0 {
		v.Foreign = appendSpan(v.Foreign, span)
		return
	}
	for _, name := range g.Owners {
		v.Shared[name] = appendSpan(v.Shared[name], span)
	}
}

// appendSpan appends a span, or extends the last one if the two are adjacent.
func appendSpan(spans []ring.Span, span ring.Span) []ring.Span {
	if last := len(spans) - 1; last >= 0 && spans[last].End == span.Start-1 {
		spans[last].End = span.End
		return spans
	}
	return append(spans, span)
}

// GroupOf returns the owners of a key.
func (v *View) GroupOf(key string) *Group {
	hash := ring.Hash(key)
	return v.ranges[sort.Search(len(v.ranges), func(i int) bool { return v.ranges[i].end >= hash })].group
}

// Owns reports whether this node owns a key on either side.
func (v *View) Owns(key string) bool { return v.GroupOf(key).Self != 0 }

// Union returns the elements of both slices, sorted and each one once.
func Union[T cmp.Ordered](a, b []T) []T {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}
