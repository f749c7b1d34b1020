package tcp_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

func foreignNames(node *tcp.Transport) (names []string) {
	for _, foreign := range node.Stats().Foreign {
		names = append(names, foreign.Name)
	}
	return names
}

func TestOnlyDifferentClusterNamesAreRefused(t *testing.T) {
	long := strings.Repeat("é", 40_000)
	for _, test := range []struct {
		a, b    string
		refused bool
	}{
		{"stock", "stock", false},
		{"stock", "", false},
		{"", "stock", false},
		{long, long, false},
		{"\x00\xff\n", "\x00\xff\n", false},
		{"stock", "staging", true},
		{"stock", "stock\n", true},
		{"\xfe", "\xff", true},
		{long + "a", long + "b", true},
	} {
		withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
			a, b := c.join("a", tcp.Config{Cluster: test.a}), c.join("b", tcp.Config{Cluster: test.b})
			_, identifyErr := a.Identify(t.Context(), b.Addr().String())
			for _, err := range []error{identifyErr, call(t, a, "b"), call(t, b, "a")} {
				if !test.refused {
					require.NoError(t, err)
					continue
				}
				require.ErrorIs(t, err, transport.ErrUnreachable)
				require.ErrorContains(t, err, "belongs to another cluster")
				require.Less(t, len(err.Error()), 1000)
			}
			require.Equal(t, test.refused, len(foreignNames(a)) == 1)
			require.Equal(t, test.refused, len(foreignNames(b)) == 1)
			require.NoError(t, call(t, a, "a"))
		})
	}
}

func TestForeignNodeLeavesTheMemberOfItsNameAlone(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a, b := c.join("a", tcp.Config{Cluster: "stock"}), c.join("b", tcp.Config{Cluster: "stock"})
		require.NoError(t, call(t, a, "b"))
		require.NoError(t, call(t, b, "a"))

		foreign := c.listen("b", tcp.Config{Cluster: "staging"}) // started later, so it would win
		require.ErrorContains(t, call(t, foreign, "a"), `node "a" belongs to another cluster, "stock", and node "b" to "staging"`)
		require.NoError(t, call(t, a, "b"))
		require.NoError(t, call(t, b, "a"))
		require.EqualValues(t, 2, peerStats(a, "b").Connects)
		require.Equal(t, []tcp.ForeignNode{{Name: "a", Cluster: "stock", Address: a.Addr().String()}}, foreign.Stats().Foreign)
		require.Equal(t, []string{"b"}, foreignNames(a))
	})
}

// Both clusters are configured correctly, but one still dials a node that has gone.
func TestAddressThatPassedToAnotherClusterMakesNoForeignNode(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a, successor := c.join("a", tcp.Config{Cluster: "orders"}), c.join("x", tcp.Config{Cluster: "billing"})
		c.setAddress("gone", successor.Addr().String())
		err := call(t, a, "gone")
		require.ErrorIs(t, err, transport.ErrUnreachable)
		require.ErrorContains(t, err, `"gone"`)
		require.Empty(t, foreignNames(a))
		require.Empty(t, foreignNames(successor))
	})
}

func TestForeignNodesAreLimitedAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		c := newCluster(t, plain)
		join := func(name, cluster string) *tcp.Transport {
			return c.join(name, network.attach(name, tcp.Config{Cluster: cluster}))
		}
		a := join("a", "stock")
		for i := range 40 {
			foreign := join(fmt.Sprint("n", i), "staging")
			require.Error(t, call(t, foreign, "a"))
			require.NoError(t, foreign.Close())
		}
		require.Len(t, foreignNames(a), 32)
		require.Contains(t, foreignNames(a), "n39")
		require.Empty(t, a.Stats().Peers)

		require.NoError(t, call(t, join("n39", "stock"), "a"))
		require.NotContains(t, foreignNames(a), "n39")
		time.Sleep(time.Minute)
		require.Empty(t, foreignNames(a))
	})
}
