package ageing

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/testkit/agetest"
	"github.com/parley-go/parley/transport"
)

const forgetAfter = 2 * time.Minute // stands for the default of a day

func gossipFleet(w *world, seeds func() []string) *fleet[*gossip.Cluster] {
	return newFleet(w, admin.Gossip, func(t transport.Transport) *gossip.Cluster {
		return must(gossip.Start(gossip.Config{Transport: delayedLink{t}, Seeds: seeds(), ForgetAfter: forgetAfter, Logger: quiet}))
	})
}

func checkMembers(f *fleet[*gossip.Cluster]) error {
	for name, node := range f.nodes {
		err := errors.Join(
			expect("the number of members", len(slices.Collect(node.Members())), len(f.nodes)),
			expect("HasQuorum", node.HasQuorum(), true),
		)
		if err != nil {
			return fmt.Errorf("on %s: %w", name, err)
		}
	}
	return nil
}

func gossipDeploys(name naming) func(*world) agetest.System {
	return func(w *world) agetest.System {
		members := name.after(1)
		f := gossipFleet(w, func() []string { return members })
		f.start(members...)
		time.Sleep(time.Minute)
		return agetest.System{Status: f.status, Event: func(i int) error {
			if err := f.nodes[name(i-1)].Leave(w.Context()); err != nil {
				return err
			}
			f.stop(name(i - 1))
			members = name.after(i + 1)
			f.start(name(i + 1))
			time.Sleep(15 * time.Second)
			return checkMembers(f)
		}}
	}
}

// gossipLastMember scales a cluster up and down. Its last member stays alone for longer than ForgetAfter.
func gossipLastMember(w *world) agetest.System {
	f := gossipFleet(w, func() []string { return abc[:2] })
	f.start("a")
	return agetest.System{Status: f.status, Event: func(int) error {
		f.start("b")
		time.Sleep(time.Minute)
		if err := errors.Join(checkMembers(f), f.nodes["b"].Leave(w.Context())); err != nil {
			return err
		}
		f.stop("b")
		time.Sleep(2 * forgetAfter)
		return checkMembers(f)
	}}
}
