package recovery

import (
	"context"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
)

func startCounters(n *node, strictReady bool) *replicate.Store[*crdt.GCounter] {
	config := replicate.Config{Transport: n.listen(), Service: "views", Peers: voters, Storage: n.openWAL(), StrictReady: strictReady}
	return closeAtStop(n, must(replicate.Start(crdt.NewGCounter, config)))
}

// replicateUpdate also waits until a peer has the update.
func replicateUpdate(name keyFunc) program {
	return func(n *node) call {
		s := startCounters(n, false)
		return func(ctx context.Context, number int) error {
			if err := s.Update(ctx, name(number), func(c *crdt.GCounter) { c.Add(1) }); err != nil {
				return err
			}
			return s.Wait(ctx, 1)
		}
	}
}

func replicateReady(n *node) call { return unnumbered(startCounters(n, true).Ready) }
