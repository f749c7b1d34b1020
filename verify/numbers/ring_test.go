package numbers

import (
	"context"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/extremes"
	"github.com/parley-go/parley/ring"
)

func ringOf(names ...string) *ring.Ring {
	var nodes []ring.Node
	for _, name := range names {
		nodes = append(nodes, ring.Node{Name: name})
	}
	return must(ring.New(ring.Config{}, nodes...))
}

func ringSubjects() []subject {
	two, three := ringOf(abc[:2]...), ringOf(abc...)
	withConfig := func(c ring.Config) (*ring.Ring, error) { return ring.New(c, ring.Node{Name: "a"}) }
	withNode := func(n ring.Node) (*ring.Ring, error) {
		return ring.New(ring.Config{VirtualNodes: 8}, n, ring.Node{Name: "b"})
	}
	newPlan := func(c ring.PlanConfig) (*ring.Plan, error) { return ring.NewPlan(two, three, c) }
	newSpread := func(c ring.SpreadConfig) (*ring.Spread, error) { return ring.NewSpread(three, c) }
	return []subject{
		extremes.Subject[ring.Config]{
			Accepts: func(c ring.Config) bool { return succeeds(ring.New(c)) },
			Work:    func(_ *testing.T, c ring.Config) int { return keysOfA(must(withConfig(c))) },
		},
		extremes.Subject[ring.Node]{
			Bases:   []ring.Node{{Name: "a"}},
			Accepts: acceptedBy(withNode),
			Work:    func(_ *testing.T, n ring.Node) int { return keysOfA(must(withNode(n))) },
		},
		extremes.Subject[ring.PlanConfig]{
			Accepts: acceptedBy(newPlan),
			Work: func(t *testing.T, c ring.PlanConfig) int {
				plan := must(newPlan(c))
				require.NoError(t, plan.Run(t.Context(), func(context.Context, ring.Move) error { return nil }))
				return count(1, func(int) bool { return plan.Remaining() == 0 })
			},
		},
		extremes.Subject[ring.SpreadConfig]{
			Accepts: acceptedBy(newSpread),
			Work: func(_ *testing.T, c ring.SpreadConfig) int {
				spread := must(newSpread(c))
				owners := spread.Owners(nil, "hot")
				return count(5000, func(int) bool {
					name, _ := spread.Pick("hot")
					return slices.Contains(owners, name)
				})
			},
		},
	}
}

func keysOfA(r *ring.Ring) int {
	return count(100, func(key int) bool {
		owner, _ := r.Owner(strconv.Itoa(key))
		return owner == "a"
	})
}
