package raft_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// Version 2 of a service adds commands that begin with "v2". Each node refuses them until all
// members run that version, because they would stop a node of version 1.
func ExampleNode_GroupVersion() {
	transport, _ := mem.NewNetwork().Join("a")
	defer transport.Close()
	var groupVersion atomic.Uint64
	node, err := raft.Start(raft.Config{
		Transport: transport, Storage: raft.NewMemoryStorage(), StateMachine: &register{values: map[string]string{}},
		Voters: []string{"a"}, Version: 2,
		CheckCommand: func(command []byte) error {
			if bytes.HasPrefix(command, []byte("v2")) && groupVersion.Load() < 2 {
				return errors.New("not all members run version 2")
			}
			return nil
		},
	})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	ctx := context.Background()

	_, err = node.Propose(ctx, []byte("v2/colour=red"))
	fmt.Println(errors.Is(err, raft.ErrRefused))

	// Every node repeats this from time to time, until it returns 2.
	version, err := node.GroupVersion(ctx)
	if err == nil {
		groupVersion.Store(version)
	}

	_, err = node.Propose(ctx, []byte("v2/colour=red"))
	fmt.Println(err)
	// Output:
	// true
	// <nil>
}
