package diagnose

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
)

func TestWhenOtherMembersExplainTheTimeoutsOfAQuorumStore(t *testing.T) {
	const reason = "writes time out"
	for name, test := range map[string]struct {
		changing, reachable, showsOverload bool
	}{
		"they wait for a leaving node":    {changing: true, reachable: true, showsOverload: true},
		"they are silent during a change": {changing: true},
		"they are recovering":             {reachable: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := QuorumFacts{needed: 2}
			f.Node, f.Member, f.Ready, f.Progress, f.N = "a", true, true, 1, 3
			f.Changing, f.OverloadReason = test.changing, reason
			f.Epoch.Nodes = make([]ring.Node, f.N)
			for _, peer := range []string{"b", "c"} {
				f.Peers = append(f.Peers, quorum.PeerStatus{Node: peer, Reachable: test.reachable, Progress: 0.99})
			}
			isOverload := func(p Problem) bool { return p.Kind == overloaded(reason)[0].Kind }
			require.Equal(t, test.showsOverload, slices.ContainsFunc(Quorum(f), isOverload))
		})
	}
}
