package placement

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/ring"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func change(before, after string) Membership {
	m := Membership{Settings: Settings{N: 3, W: 2}, VirtualNodes: 8, Phase: Copying}
	for side, names := range []string{before, after} {
		m.Epochs[side].Number = uint64(side)
		for _, name := range names {
			m.Epochs[side].Nodes = append(m.Epochs[side].Nodes, ring.Node{Name: string(name)})
		}
	}
	return m
}

func TestAViewAgreesWithBothRings(t *testing.T) {
	v, err := NewView("b", change("abcd", "bcefg"), &View{})
	require.NoError(t, err)
	for side, epoch := range v.Epochs {
		_, r, err := epoch.Normalized(v.VirtualNodes)
		require.NoError(t, err)
		for i := range 300 {
			key := fmt.Sprint(i)
			g := v.GroupOf(key)
			require.ElementsMatch(t, r.Owners(nil, key, 3), g.Names(g.Sides[side]))
			require.Equal(t, slices.Contains(g.Owners, "b"), v.Owns(key))
			shared := slices.ContainsFunc(v.Shared["e"], func(s ring.Span) bool { return s.Contains(ring.Hash(key)) })
			require.Equal(t, v.Owns(key) && slices.Contains(g.Owners, "e"), shared)
		}
	}
}

func TestPhasesFollowEachOther(t *testing.T) {
	copying := change("abc", "bcd")
	switching, stable := copying.InPhase(Switching), copying.InPhase(Stable)
	require.True(t, switching.ID().IsAfter(copying.ID()))
	require.True(t, stable.ID().IsAfter(switching.ID()))
	require.Equal(t, []int{Old, New}, []int{copying.ReadSide(), switching.ReadSide()})
	require.Equal(t, []string{"a"}, stable.Removed)
	require.Equal(t, copying.Epochs[New], stable.Epochs[Old])
}
