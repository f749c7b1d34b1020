package regions

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
)

func replicateUpdate(c *cell) operation {
	var stores []*replicate.Store[*crdt.LWWRegister[string]]
	for _, name := range names {
		s := must(replicate.Start(crdt.NewLWWRegister[string], replicate.Config{Transport: c.join(name), Service: "s", Peers: names}))
		c.closeLater(s.Close)
		stores = append(stores, s)
	}
	for _, s := range stores {
		c.setUp(s.Ready)
	}
	pause(5 * time.Second)
	c.watch(200*ms, func() {
		for _, s := range stores {
			for _, p := range s.Status().Peers {
				if p.Err != nil {
					c.fault("alarm", fmt.Sprint(p.Err))
				}
			}
		}
	})
	return func(ctx context.Context, i int) error {
		err := stores[0].Update(ctx, fmt.Sprint(i), func(r *crdt.LWWRegister[string]) { r.Set(1, strings.Repeat("x", c.size)) })
		return errors.Join(err, stores[0].Wait(ctx, 2))
	}
}
