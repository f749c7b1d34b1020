package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// Gossip tells the nodes of a Raft group where the others are, and shows an operator who could join.
// It must not change the voters: a group that removes failed members by itself shrinks in every
// partition, and one that adds all members gets as many voters as there are processes.
func Example_raft() {
	network := mem.NewNetwork()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	// All nodes have the same configuration. Package server does this with TCP and a disk.
	start := func(name string) (node *raft.Node, cluster *gossip.Cluster, stop func()) {
		t, err := network.Join(name)
		if err != nil {
			log.Fatal(err)
		}
		cluster, err = gossip.Start(gossip.Config{
			Transport: t, Seeds: []string{"a", "b"},
			Interval: 50 * time.Millisecond, // for this example; otherwise the default
		})
		if err != nil {
			log.Fatal(err)
		}
		node, err = raft.Start(raft.Config{
			Transport: t, Storage: raft.NewMemoryStorage(), StateMachine: stateMachine{},
			Voters: []string{"a", "b", "c"}, JoinIfNotVoter: true,
		})
		if err != nil {
			log.Fatal(err)
		}
		return node, cluster, func() { closeAll(node, cluster, t) } // like a crash; a service calls cluster.Leave first
	}
	a, cluster, stop := start("a")
	defer stop()
	b, _, stop := start("b")
	defer stop()
	_, _, stopC := start("c")
	_, _, stop = start("d") // is no voter, and waits
	defer stop()
	if err := errors.Join(a.Ready(ctx), b.Ready(ctx)); err != nil {
		log.Fatal(err)
	}
	for members := range cluster.Views(ctx, "") {
		if len(members) == 4 {
			break
		}
	}
	fmt.Println("members:", cluster.Status().Members, "voters:", a.Status().Membership.Voters)

	// The machine of c is lost, and an operator decides that d replaces it.
	stopC()
	if err := a.Remove(ctx, "c"); err != nil {
		log.Fatal(err)
	}
	if err := a.AddVoter(ctx, "d"); err != nil { // returns when d has caught up and votes
		log.Fatal(err)
	}
	fmt.Println("voters:", a.Status().Membership.Voters)
	// Output:
	// members: 4 voters: [a b c]
	// voters: [a b d]
}

// A stateMachine without state, for the example.
type stateMachine struct{}

func (stateMachine) Apply([]raft.Command) error { return nil }
func (stateMachine) Snapshot() (write func(w io.Writer) error, err error) {
	return func(io.Writer) error { return nil }, nil
}
func (stateMachine) Restore(io.Reader) error { return nil }
