package main

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/parley-go/parley/raft/rafttest"
	"github.com/parley-go/parley/transport/sim"
)

func TestCounterIsAStateMachine(t *testing.T) {
	sim.Seeds(t, 3, rafttest.Machine[*counter]{
		New:     func() *counter { return &counter{} },
		Command: func(r *rand.Rand) []byte { return fmt.Append(nil, r.Int64()-r.Int64()) },
	}.Run)
}
