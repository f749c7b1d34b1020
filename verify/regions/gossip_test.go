package regions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
)

func (c *cell) watchMembers(n *gossip.Cluster) {
	c.running.Go(func() {
		for e := range n.Events(c.ctx) {
			switch {
			case e.Kind == gossip.Failed:
				c.fault("false death", e.Member.Name)
			case e.Kind == gossip.Suspected && time.Since(e.Member.Started) > 15*time.Second:
				c.fault("alarm", fmt.Sprint(e.Member.Name, " is suspected ", time.Since(e.Member.Started), " after its start"))
			}
		}
	})
}

// gossipSet sets a value on one of 16 nodes, and waits until all have it.
func gossipSet(c *cell) operation {
	var nodes []*gossip.Cluster
	for i := range 16 {
		n := must(gossip.Start(gossip.Config{Transport: c.join(fmt.Sprint("n", i)), Seeds: []string{"n0"}}))
		c.closeLater(n.Close)
		nodes = append(nodes, n)
		c.watchMembers(n)
	}
	pause(15 * time.Second)
	return func(ctx context.Context, i int) error {
		err := nodes[i].Set("k", strings.Repeat("x", c.size))
		hasValue := func(m gossip.Member) bool { return m.Name == fmt.Sprint("n", i) && m.Value("k") != "" }
		for _, n := range nodes {
			for ctx.Err() == nil && !slices.ContainsFunc(slices.Collect(n.Members()), hasValue) {
				pause(20 * ms)
			}
		}
		return errors.Join(err, ctx.Err())
	}
}

// The count has TLS and the pings of the transport, but not the headers of TCP and IP.
func TestQuietGossipSendsLittle(t *testing.T) {
	onNetwork(t, link{2 * ms, 1000}, func(t *testing.T, w *network) {
		const nodes = 16
		for i := range nodes {
			n := must(gossip.Start(gossip.Config{Transport: w.join(fmt.Sprint("n", i)), Seeds: []string{"n0"}}))
			w.closeLater(n.Close)
		}
		pause(30 * time.Second)
		rate := w.bytesPerSecond(20*time.Second) / nodes
		t.Logf("a node sends %.0f bytes a second", rate)
		require.Less(t, rate, 800.0)
	})
}
