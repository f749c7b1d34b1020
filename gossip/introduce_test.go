package gossip_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport/sim"
)

func TestIntroduce(t *testing.T) {
	for _, row := range []struct {
		name, introduced string
		want             []string
	}{
		{"another node", "b", []string{"a", "b"}},
		{"own name", "a", []string{"a"}},
		{"no such node", "c", []string{"a"}},
		{"empty name", "", []string{"a"}},
		{"long name", strings.Repeat("b", 1000), []string{"a"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
				addresses := gossip.NewAddresses(nil)
				a := join(w.T(), w.Join("a"), func(c *gossip.Config) { c.Seeds, c.Addresses, c.Address = nil, addresses, "a:1" })
				join(w.T(), w.Join("b"), func(c *gossip.Config) { c.Seeds = nil })
				a.Introduce(row.introduced, "elsewhere:1")
				time.Sleep(time.Minute)
				require.ElementsMatch(w.T(), row.want, names(a))
				require.NoError(w.T(), a.Status().Err)
				own, err := addresses.Resolve("a")
				require.NoError(w.T(), err)
				require.Equal(w.T(), "a:1", own)
			})
		})
	}
}

func TestIntroduceDoesNothingAfterClose(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		a := join(w.T(), w.Join("a"), func(c *gossip.Config) { c.Seeds = nil })
		b := join(w.T(), w.Join("b"), func(c *gossip.Config) { c.Seeds = nil })
		require.NoError(w.T(), a.Close())
		a.Introduce("b", "")
		time.Sleep(time.Second)
		require.Equal(w.T(), []string{"b"}, names(b))
	})
}
