package regions

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
)

func pbftPropose(largeResult bool) func(*cell) operation {
	return func(c *cell) operation {
		public, clientKey, _ := ed25519.GenerateKey(nil)
		g := pbft.Group{Name: "g", Members: map[string]ed25519.PublicKey{}, Clients: map[string]ed25519.PublicKey{"client": public}}
		keys := map[string]ed25519.PrivateKey{}
		for _, name := range []string{"a", "b", "c", "d"} {
			g.Members[name], keys[name], _ = ed25519.GenerateKey(nil)
		}
		m, command := fixedResult{}, c.body
		if largeResult {
			m, command = fixedResult{c.body(0)}, func(int) []byte { return []byte("x") }
		}
		var nodes []*pbft.Node
		for name, key := range keys {
			n := must(pbft.Start(pbft.Config{Group: g, Key: key, Transport: c.join(name), Storage: raft.NewMemoryStorage(), StateMachine: m}))
			c.closeLater(n.Close)
			nodes = append(nodes, n)
		}
		for _, n := range nodes {
			c.setUp(n.Ready)
		}
		pause(5 * time.Second)
		for _, n := range nodes {
			before := n.Stats().ViewChanges
			c.watch(200*ms, func() {
				if s := n.Status(); s.Problem+s.Warning != "" {
					c.fault("alarm", s.Problem+s.Warning)
				}
				if changes := n.Stats().ViewChanges - before; changes > 0 {
					c.fault("elections", fmt.Sprint(changes))
				}
			})
		}
		client := must(pbft.Connect(c.join("client"), g, clientKey))
		c.closeLater(client.Close)
		return func(ctx context.Context, i int) error { return errOf(client.Propose(ctx, command(i))) }
	}
}
