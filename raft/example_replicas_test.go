package raft_test

import (
	"context"
	"fmt"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// A primary with asynchronous replicas is a group with one voter and some learners.
// There is no automatic failover.
func Example_primaryWithReplicas() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	network := mem.NewNetwork()
	configs := map[string]raft.Config{}
	for _, name := range []string{"a", "b", "c"} {
		transport := must(network.Join(name))
		defer transport.Close()
		configs[name] = raft.Config{
			Transport: transport, Storage: raft.NewMemoryStorage(), // use wal.Open to save to disk
			Voters: []string{"a"}, Learners: []string{"b", "c"},
			Heartbeat: 10 * time.Millisecond, Election: 100 * time.Millisecond, // only for this demonstration
		}
	}
	start := func(name string) (*raft.Node, *register) {
		config, state := configs[name], &register{values: map[string]string{}}
		config.StateMachine = state
		return must(raft.Start(config)), state
	}
	a, _ := start("a")
	b, _ := start("b")
	c, replica := start("c")

	// A write waits only for the disk of the primary. A replica may return old data, unless
	// you call Barrier first.
	must(a.Propose(ctx, []byte("colour=red")))
	check(c.Barrier(ctx))
	fmt.Println("replica:", replica.Get("colour"))

	// A planned promotion loses nothing.
	check(a.Reconfigure(ctx, raft.Membership{Voters: []string{"b"}, Learners: []string{"a", "c"}}))
	must(b.Propose(ctx, []byte("colour=green")))
	check(c.Ready(ctx))
	fmt.Println("primary:", b.Status().Leader)

	// The primary continues without its replicas, and knows their lag.
	check(a.Close())
	check(c.Close())
	must(b.Propose(ctx, []byte("colour=blue")))
	status := b.Status()
	for _, peer := range status.Peers {
		fmt.Println(peer.Node, "lags:", status.Commit-peer.Match > 0)
	}

	// The primary is lost. A forced promotion loses the writes that the replica lacks.
	// The old primary does not notice, so keep it stopped.
	check(b.Close())
	must(raft.Recover(configs["c"].Storage, raft.Membership{Voters: []string{"c"}}))
	c, state := start("c")
	defer c.Close()
	check(c.Ready(ctx))
	fmt.Println("after the forced promotion:", state.Get("colour"))
	// Output:
	// replica: red
	// primary: b
	// a lags: true
	// c lags: true
	// after the forced promotion: green
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
