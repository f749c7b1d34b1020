package raft_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// Once the group has a leader, Health waits one election timeout for a dead member.
func TestDeadMemberDelaysHealthByOneElectionTimeout(t *testing.T) {
	for _, c := range []struct{ dead, asked string }{{"a", "b"}, {"a", "c"}, {"c", "a"}, {"c", "b"}} {
		for _, age := range []time.Duration{0, raft.DefaultElection / 2, 2 * raft.DefaultElection} {
			t.Run(fmt.Sprintf("%s has been dead for %v, and %s is asked", c.dead, age, c.asked), func(t *testing.T) {
				deploy(t, func(t *testing.T, d *deployment) {
					others := slices.DeleteFunc(slices.Clone(abc), func(name string) bool { return name == c.dead })
					d.Partition(others, []string{c.dead})
					for c.dead == "a" && !slices.Contains(others, d.nodes[c.asked].Status().Leader) {
						time.Sleep(10 * time.Millisecond)
					}
					time.Sleep(age)
					began := d.Elapsed()
					h := d.health(c.asked)
					require.Less(t, d.Elapsed()-began, raft.DefaultElection*5/4)
					for _, m := range h.Members {
						require.Equal(t, m.Node == c.dead, m.Silent, m.Node)
					}
				})
			})
		}
	}
}

func TestSlowMemberThatTheLeaderHearsIsNotSilent(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		d.Link("c", "b").Set(sim.Faults{Delay: sim.Constant(raft.DefaultElection * 3 / 2)})
		require.False(t, d.health("b").Members[2].Silent)
	})
}
