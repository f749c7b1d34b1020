package replicate_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/parley-go/parley/crdt/replicate"
)

func (c sets) requireLimitReason(want string, nodes ...string) {
	c.T().Helper()
	for _, node := range nodes {
		c.Equal(want, c.nodes[node].Status().LimitReason, node)
	}
}

const oneLargeValue = "the store has 1 of its values at 7500 bytes or more, and MaxValueBytes is 10000"

func TestAllNodesWarnWhileAValueIsNearItsLimit(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.MaxValueBytes = 10_000
		c.start("a", "b", "c")
		elements := kilobytes(8)
		for _, step := range []struct {
			change func()
			want   string
		}{
			{func() { c.add("a", "cart", elements[:7]...) }, ""},
			{func() { c.add("a", "cart", elements[7]) }, oneLargeValue},
			{func() { c.remove("b", "cart", elements[0]) }, ""},
			{func() { c.add("c", "cart", elements[0]) }, oneLargeValue},
			{func() { c.NoError(c.nodes["a"].Delete(c.ctx, "cart")) }, ""},
		} {
			step.change()
			c.sleep(65 * time.Second)
			c.requireLimitReason(step.want, "a", "b", "c")
		}
	})
}

func TestANodeWithoutPeersWarnsWhenAFullValueRefusesAnUpdate(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.MaxValueBytes, c.config.Peers = 10_000, []string{"a"}
		c.start("a")
		elements := kilobytes(10)
		for _, element := range elements[:9] {
			c.add("a", "cart", element)
		}
		c.ErrorIs(c.nodes["a"].Update(c.ctx, "cart", adding(elements[9])), replicate.ErrTooLarge)
		c.requireLimitReason(oneLargeValue, "a")
	})
}

func TestManyOrOversizedUpdatesOfASmallValueCauseNoWarning(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.MaxValueBytes = 10_000
		c.start("a", "b", "c")
		elements := kilobytes(20)
		for i := range 50 {
			c.add("a", "cart", elements[i%6])
			c.requireLimitReason("", "a", "b")
		}
		c.ErrorIs(c.nodes["a"].Update(c.ctx, "cart", adding(elements...)), replicate.ErrTooLarge)
		c.requireLimitReason("", "a", "b")
	})
}

func TestDeletedNamesCountTowardTheWarning(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.MaxValues = 8
		c.start("a", "b", "c")
		for i := range 6 {
			c.requireLimitReason("", "a", "b")
			c.add("a", fmt.Sprint("cart", i), "milk")
		}
		c.NoError(c.nodes["a"].Delete(c.ctx, "cart0"))
		c.sleep(time.Second)
		c.requireLimitReason("the store has 6 names, 1 of them deleted, and MaxValues is 8", "a", "b")
	})
}
