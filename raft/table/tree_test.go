package table

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/tableleaf"
)

func leafOf(rows ...row) *leaf { return newLeaf(noLeaf.with(rows)) }

func (t *tree) allLeaves() (leaves []*leaf) {
	t.eachLeafDue(math.MaxInt64, func(l *leaf) bool {
		leaves = append(leaves, l)
		return true
	})
	return leaves
}

// audit checks the balance, the sums, and the size of each leaf.
func (t *tree) audit() error {
	if t == nil {
		return nil
	}
	left, right := t.left.weight(), t.right.weight()
	switch {
	case left > 3*right || right > 3*left:
		return fmt.Errorf("the node of %q has the weights %d and %d", t.first, left, right)
	case *t != *join(t.left, t.leaf, t.right) || *t.leaf != *newLeaf(t.leaf.data):
		return fmt.Errorf("the node of %q has wrong sums", t.first)
	case t.leaf.count > 1 && t.leaf.bytes > leafBytes:
		return fmt.Errorf("the leaf of %q has %d bytes", t.first, t.leaf.bytes)
	}
	if err := t.left.audit(); err != nil {
		return err
	}
	return t.right.audit()
}

// drawWrites returns neighbours or any keys, in order or not, and often mostly deletions.
func drawWrites(r *rand.Rand, index uint64) []row {
	writes := make([]row, 1+r.IntN(1<<r.IntN(6)))
	from, width := r.IntN(300), 1+r.IntN(1<<r.IntN(9))
	deletedShare := r.Float64()
	for i := range writes {
		writes[i] = row{
			key:      fmt.Sprint((from + r.IntN(width)) % 300),
			value:    strings.Repeat("v", r.IntN(1<<r.IntN(1+r.IntN(16)))),
			revision: revision{index, r.Uint64()},
			due:      []expiry{never, unstarted(r.Int64N(1 << 40)), expiry(r.IntN(100))}[r.IntN(3)],
			deleted:  r.Float64() < deletedShare,
		}
	}
	if r.IntN(4) > 0 {
		slices.SortStableFunc(writes, func(a, b row) int { return strings.Compare(a.key, b.key) })
	}
	return writes
}

// requireSameReads compares each kind of read of a span with a sorted list of all rows.
func requireSameReads(t *testing.T, rows *tree, model []row, s span, now int64) {
	var want, wantDue []row
	var first row
	sum := noRows
	for _, r := range model {
		if s.has(r.key) {
			want = append(want, r)
			sum = sum.and(r.summary())
		}
		if r.due.needsTickAt(now) {
			wantDue = append(wantDue, r)
		}
		if first.key == "" && r.key >= s.from {
			first = r
		}
	}
	require.Equal(t, sum, rows.summarize(s))
	require.Equal(t, first, rows.firstFrom(s.from))
	require.Equal(t, first.key == s.from, rows.get(s.from) != nil)
	forward := slices.Collect(func(visit func(row) bool) { rows.each(s, visit) })
	require.True(t, slices.Equal(want, forward), "each")
	backward := slices.Collect(func(visit func(row) bool) { rows.eachBackward(s, visit) })
	slices.Reverse(backward)
	require.True(t, slices.Equal(want, backward), "eachBackward")
	due := slices.Collect(func(visit func(row) bool) { rows.eachDue(now, visit) })
	require.True(t, slices.Equal(wantDue, due), "eachDue")
}

func TestTreeAgreesWithAMap(t *testing.T) {
	for _, limit := range tableleaf.Sizes {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, uint64(limit)))
			model := map[string]row{}
			var rows *tree
			for i := range uint64(500) {
				writes := drawWrites(r, i+1)
				rows = rows.edit(writes, i, int64(limit))
				for _, w := range writes {
					model[w.key] = w
					if w.deleted {
						delete(model, w.key)
					}
				}
				require.NoError(t, rows.audit())
				require.Equal(t, len(model), rows.all().count)
				sorted := slices.SortedFunc(maps.Values(model), func(a, b row) int { return strings.Compare(a.key, b.key) })
				s := span{fmt.Sprint(r.IntN(300)), fmt.Sprint(r.IntN(300))}
				requireSameReads(t, rows, sorted, s, r.Int64N(100))
			}
		})
	}
}
